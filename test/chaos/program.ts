/** Helpers for running system programs. */

import { execFile } from 'node:child_process';
import { accessSync, constants } from 'node:fs';
import { delimiter, join } from 'node:path';
import { promisify } from 'node:util';

const run = promisify(execFile);
const timeoutMs = 30_000;

/** Runs a program and returns its output. If it fails, throws an error that includes its message. */
export async function runProgram(name: string, ...args: readonly string[]): Promise<string> {
  try {
    return (await run(pathOf(name) ?? name, args, { timeout: timeoutMs })).stdout;
  } catch (error) {
    const said = (error as { stderr?: string }).stderr?.trim() || String(error);
    throw new Error(`${name} ${args.join(' ')}: ${said}`, { cause: error });
  }
}

/** Returns true if the program exits with code 0. */
export function succeeds(name: string, ...args: readonly string[]): Promise<boolean> {
  return runProgram(name, ...args).then(
    () => true,
    () => false,
  );
}

/** Returns a program's path. Also searches the sbin directories, which are not on every user's PATH. */
export function pathOf(name: string): string | undefined {
  const directories = [...(process.env['PATH'] ?? '').split(delimiter), '/usr/sbin', '/sbin'];
  return directories.map((directory) => join(directory, name)).find(isExecutable);
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}
