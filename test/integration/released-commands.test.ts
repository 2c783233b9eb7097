/**
 * Every command and flag of an earlier release still exists.
 *
 * @module-tag slow
 */

import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { root, runCommand } from '../../tools/command.ts';
import { checkoutOfRelease, releaseCommits } from '../../tools/releases.ts';

/** Each release builds its program differently, but all of them end by calling `parseAsync`. */
const printNames = `
  import { Command } from 'commander';
  const namesOf = (command, path) => [
    path,
    ...command.options.flatMap(({ short, long }) => [short, long].filter(Boolean).map((flag) => path + ' ' + flag)),
    ...command.commands.flatMap((child) => namesOf(child, path + ' ' + child.name())),
  ];
  Command.prototype.parseAsync = async function () {
    console.log(JSON.stringify(namesOf(this, 'kindred')));
  };
  await import(process.argv[1]);
`;

/** Returns names such as `kindred cluster plan` and `kindred put --ttl`. */
async function namesIn(checkout: string): Promise<string[]> {
  const args = ['--input-type=module', '--eval', printNames, join(checkout, 'src/main.ts')];
  const { exitCode, stdout, output } = await runCommand(process.execPath, args);
  expect(exitCode, output).toBe(0);
  return JSON.parse(stdout) as string[];
}

let current: string[];
beforeAll(async () => {
  current = await namesIn(root);
});

test.for(Object.entries(releaseCommits))(
  'the commands and flags of release %s still exist',
  async ([, commit]) => {
    const released = await namesIn(await checkoutOfRelease(commit));
    expect(released).toContain('kindred put --ttl');
    expect(released.filter((name) => !current.includes(name))).toEqual([]);
  },
);
