/**
 * The interfaces through which `bench listing` calls a store. Each library has a program that reads one call from a line, as
 * `NAME BUCKET PREFIX LIMIT`, and prints the number of keys and the milliseconds that the call took.
 */

import { execFile, spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { root } from '../../tools/command.ts';
import { type AnyLanguage, allLanguages, type CommandLine, installOrThrow } from '../real-clients/install.ts';
import { buildSingleFile } from '../real-clients/single-file.ts';
import { endWithThisProcess } from '../targets/child-processes.ts';
import type { Cluster } from '../targets/cluster.ts';

export type ListerName = AnyLanguage | 'http' | 'cli';
export const listerNames: readonly ListerName[] = [...allLanguages, 'http', 'cli'];

export interface ListingCall {
  /** Only the Go program supports `fill`, which writes `limit` keys. */
  readonly name: 'keys' | 'values' | 'count' | 'delete' | 'fill';
  readonly bucket: string;
  readonly prefix: string;
  readonly limit?: number | undefined;
}

export interface Lister extends Disposable {
  /** Resolves with the milliseconds that the call took. Rejects if it fails, or finds another number of keys. */
  time(call: ListingCall, expectedKeys: number): Promise<number>;
}

type Run = (call: ListingCall) => Promise<[keys: number, ms: number]>;

const sources = { typescript: 'calls.ts', python: 'calls.py', java: 'Calls.java', rust: 'calls.rs' };
const httpPageKeys = 1_000;

/** The HTTP API can't count or delete a range. */
export function supports(lister: ListerName, { name }: Pick<ListingCall, 'name'>): boolean {
  return lister !== 'http' || name === 'keys' || name === 'values';
}

export async function openLister(name: ListerName | 'etcd', cluster: Cluster): Promise<Lister> {
  const endpoints = cluster.endpoints.join(',');
  if (name === 'http') return listerOf(name, timed(overHttp(cluster.httpEndpoints?.[0])));
  if (name === 'cli') return listerOf(name, timed(throughCli(endpoints)));
  if (name === 'go' || name === 'etcd') {
    const store = name === 'go' ? 'kindred' : 'etcd';
    return programLister(name, [...(await installOrThrow('go')), store, endpoints, 'listing']);
  }
  const command = await buildSingleFile(name, join(import.meta.dirname, sources[name]));
  return programLister(name, [...command, endpoints]);
}

function listerOf(name: string, run: Run, close?: () => void): Lister {
  return {
    async time(call, expectedKeys) {
      const [keys, ms] = await run(call);
      if (keys === expectedKeys) return ms;
      throw new Error(`${name}: ${JSON.stringify(call)} found ${keys} keys instead of ${expectedKeys}`);
    },
    [Symbol.dispose]: () => close?.(),
  };
}

function programLister(language: string, [program, ...args]: CommandLine): Lister {
  const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  endWithThisProcess(child);
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const run: Run = async ({ name, bucket, prefix, limit = 0 }) => {
    if (child.exitCode === null) child.stdin.write(`${name} ${bucket} ${prefix} ${limit}\n`);
    const line = await lines.next();
    if (line.done === true)
      throw new Error(`the ${language} program failed in "${name} ${bucket} ${prefix}"`);
    return line.value.split(' ').map(Number) as [number, number];
  };
  return listerOf(language, run, () => child.kill('SIGKILL'));
}

function timed(count: (call: ListingCall) => Promise<number>): Run {
  return async (call) => {
    const startMs = performance.now();
    return [await count(call), performance.now() - startMs];
  };
}

function overHttp(endpoint: string | undefined): (call: ListingCall) => Promise<number> {
  return async ({ name, bucket, prefix, limit = Number.POSITIVE_INFINITY }) => {
    const query = new URLSearchParams({ prefix, values: String(name === 'values') });
    for (let keys = 0; ; ) {
      query.set('limit', String(Math.min(httpPageKeys, limit - keys)));
      const response = await fetch(`http://${endpoint}/v1/buckets/${bucket}/keys?${query}`);
      if (!response.ok) throw new Error(await response.text());
      const page = (await response.json()) as { keys: unknown[]; resume?: string };
      keys += page.keys.length;
      if (page.resume === undefined || keys === limit) return keys;
      query.set('resume', page.resume);
    }
  };
}

/** The time includes the start of the command. */
function throughCli(endpoints: string): (call: ListingCall) => Promise<number> {
  return async ({ name, bucket, prefix, limit }) => {
    const isScan = name === 'keys' || name === 'values';
    const words = [
      ...[join(root, 'bin/kindred.js'), isScan ? 'scan' : name, '-e', endpoints, '-b', bucket],
      ...['--prefix', prefix, ...(name === 'values' ? ['--values'] : [])],
      ...(limit === undefined ? [] : ['--limit', String(limit)]),
    ];
    const { stdout } = await promisify(execFile)(process.execPath, words, { maxBuffer: 2 ** 30 });
    return isScan ? stdout.split('\n').length - 1 : Number.parseInt(stdout, 10);
  };
}
