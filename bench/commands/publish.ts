/** `bench publish` runs the commands that the performance page lists, and rewrites its tables. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../tools/command.ts';
import { commandOf, withTable } from '../publish/page.ts';
import type { SavedRun } from '../publish/saved-run.ts';
import { type Section, sections } from '../publish/sections.ts';
import { currentCommit, notify, resultsDirectory, say } from '../session.ts';

export const pagePath: string = join(root, 'docs/reference/performance.md');

/** Returns exit code 1 if a section couldn't be measured. That section keeps its old figures, and the others are still rewritten. */
export async function runPublish(headings: readonly string[]): Promise<number> {
  const commit = await currentCommit();
  if (commit === undefined || commit.endsWith('-dirty')) {
    notify('the page names the commit that was measured, so commit your changes outside docs first');
    return 1;
  }
  let exitCode = 0;
  for (const heading of headings) {
    try {
      const command = commandOf(readFileSync(pagePath, 'utf8'), heading);
      rewrite(heading, savedRun(commit, command) ?? (await measure(commit, command)));
      say(`rewrote "${heading}" after ${(process.uptime() / 60).toFixed(1)} minutes`);
    } catch (error) {
      notify(`could not rewrite "${heading}": ${(error as Error).message}`);
      exitCode = 1;
    }
  }
  return exitCode;
}

/** Returns the newest complete run of a command on a commit, so that an interrupted `publish` resumes where it stopped. */
function savedRun(commit: string, command: readonly string[]): SavedRun | undefined {
  return globSync(join(resultsDirectory, '*.json'))
    .map((path) => JSON.parse(readFileSync(path, 'utf8')) as SavedRun)
    .filter((run) => run.commit === commit && String(run.command) === String(command) && !hasFailures(run))
    .sort((a, b) => a.at.localeCompare(b.at))
    .at(-1);
}

/** A missed speed target is published as it is, but the figures of a run with failed calls or wrong results are meaningless. */
export function hasFailures(run: object): boolean {
  let found = false;
  JSON.stringify(run, (name, value) => {
    const isViolation = value?.bound === 'at most' && value.target === 0 && value.value !== 0;
    found ||= isViolation || (name === 'failures' && value > 0);
    return value;
  });
  return found;
}

async function measure(commit: string, command: readonly string[]): Promise<SavedRun> {
  say(`\nnpm run bench -- ${command.join(' ')}`);
  const child = spawn(process.execPath, [join(root, 'bench/main.ts'), ...command], { stdio: 'inherit' });
  // SIGTERM lets the benchmark stop its servers.
  const stop = (): boolean => child.kill('SIGTERM');
  process.once('exit', stop);
  await once(child, 'exit');
  process.off('exit', stop);
  const run = savedRun(commit, command);
  if (run === undefined) throw new Error(`"${command.join(' ')}" failed; fix the cause, and publish again`);
  return run;
}

function rewrite(heading: string, run: SavedRun): void {
  const section = sections[heading] as Section;
  const { commit, machine } = run;
  const cpu = machine.cpu.replace(/\(R\)| Processor.*/g, '');
  const origin = `commit \`${commit.slice(0, 8)}\`, with ${machine.cores} ${cpu} cores and Node.js ${machine.node.slice(1)}`;
  writeFileSync(pagePath, withTable(readFileSync(pagePath, 'utf8'), heading, section(run), origin));
}
