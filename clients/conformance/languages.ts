/** The clients under test. Each has a folder with the same scripts (see README.md), and may have several variants. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { root, runCommand } from '../../tools/command.ts';

interface Testable {
  readonly folder: string;
  /** The flags for run/testee. */
  readonly flags: readonly string[];
}

export type Language = 'typescript' | 'python' | 'python-asyncio' | 'go' | 'java' | 'rust';

const testables: Readonly<Record<Language, Testable>> = {
  typescript: { folder: 'typescript', flags: [] },
  python: { folder: 'python', flags: [] },
  'python-asyncio': { folder: 'python', flags: ['--async'] },
  go: { folder: 'go', flags: [] },
  java: { folder: 'java', flags: [] },
  rust: { folder: 'rust', flags: [] },
};

export const languages: readonly Language[] = Object.keys(testables) as Language[];

const availableWithinMs = 60_000;

export function folderOf(language: Language): string {
  return join(root, 'clients', testables[language].folder);
}

export function flagsOf(language: Language): readonly string[] {
  return testables[language].flags;
}

function script(language: Language, name: 'available' | 'testee'): string {
  return join(folderOf(language), 'run', name);
}

/** Returns the path of the program that executes operations with the client. */
export function testeeOf(language: Language): string {
  return script(language, 'testee');
}

/** Returns why the client can't run on this machine, if so. Missing setup is detected only when its program starts. */
export async function missingFor(language: Language): Promise<string | undefined> {
  if (!existsSync(testeeOf(language))) return 'the client does not exist';
  const { exitCode, output } = await runCommand(script(language, 'available'), [], {
    timeoutMs: availableWithinMs,
  });
  return exitCode === 0 ? undefined : output.trim() || 'its toolchain is not installed';
}
