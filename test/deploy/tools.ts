/** Helpers for the tests of `deploy/`. */

import { existsSync, readFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { Readable } from 'node:stream';
import { expect, type TestContext } from 'vitest';
import { parse } from 'yaml';
import { runKindred } from '../../src/cli/program.ts';
import { root } from '../../tools/command.ts';

/** Reads a file in `deploy/`. */
export function readDeployed(name: string): string {
  return readFileSync(join(root, 'deploy', name), 'utf8');
}

/** Parses a YAML file in `deploy/`. */
export function parseDeployed<Content>(name: string): Content {
  return parse(readDeployed(name), { merge: true }) as Content;
}

/** Skips the test if a program is not installed. */
export function needProgram(name: string, { skip }: TestContext): void {
  const folders = (process.env['PATH'] ?? '').split(delimiter);
  skip(!folders.some((folder) => existsSync(join(folder, name))), `${name} is not installed`);
}

/** The parts of the configuration that these tests check. */
export interface PrintedConfig {
  readonly cluster: { readonly replication: number };
  readonly node: string;
  readonly join: readonly { readonly host: string; readonly peer_port: number }[];
  readonly members: readonly { readonly id: string; readonly host: string; readonly zone?: string }[];
  readonly listen: { readonly host: string };
  readonly storage: { readonly path: string };
  readonly tls: Readonly<Record<string, unknown>>;
  readonly http: Readonly<Record<string, unknown>>;
}

/** Returns the configuration that `kindred server` builds from these arguments and variables, and asserts that it is valid. */
export async function configurationOf(
  args: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<PrintedConfig> {
  const printed = { out: '', err: '' };
  const terminal = {
    stdin: Readable.from([]),
    out: (text: string | Uint8Array) => {
      printed.out += text;
    },
    err: (text: string) => {
      printed.err += text;
    },
    outIsTerminal: false,
    errIsTerminal: false,
    columns: 100,
    environment,
  };
  const exitCode = await runKindred([...args, '--print-config'], terminal, { version: 'test' });
  expect(exitCode, printed.err).toBe(0);
  expect(printed.err).toBe('');
  return JSON.parse(printed.out) as PrintedConfig;
}

/** Returns the environment variables from the Dockerfile. */
export function imageSettings(): { readonly environment: Readonly<Record<string, string>> } {
  const lines = readDeployed('Dockerfile').replaceAll('\\\n', ' ');
  const settings = /^ENV (.+)$/m.exec(lines)?.[1]?.split(/\s+/) ?? [];
  expect(settings).not.toEqual([]);
  return { environment: Object.fromEntries(settings.map((setting) => setting.split(/=(.*)/, 2))) };
}
