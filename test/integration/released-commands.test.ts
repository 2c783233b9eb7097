/**
 * Every command and flag of the previous release still exists.
 *
 * @module-tag slow
 */

import { join } from 'node:path';
import { expect, test } from 'vitest';
import { root, runCommand } from '../../tools/command.ts';
import { checkoutOfRelease, previousCommit } from '../../tools/releases.ts';

/** The releases may build their programs differently, but both end by calling `parseAsync`. */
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

test('the commands and flags of the previous release still exist', async () => {
  const [current, released] = [await namesIn(root), await namesIn(await checkoutOfRelease(previousCommit))];
  expect(released).toContain('kindred put --ttl');
  expect(released.filter((name) => !current.includes(name))).toEqual([]);
});
