/** Checks the hand-written parts of the command-line reference. `tools/reference` generates its commands and options. */

import { readFileSync } from 'node:fs';
import type { Command } from 'commander';
import { expect, test } from 'vitest';
import { CLIENT_EXIT, SERVER_EXIT } from '../toolkit/exit-code.ts';
import { processTerminal } from '../toolkit/output/terminal.ts';
import { buildProgram } from './commands.ts';

const page = readFileSync(new URL('../../docs/reference/cli.md', import.meta.url), 'utf8');

test('the page mentions only options that exist', async () => {
  const program = await buildProgram(
    { terminal: processTerminal(), exit: () => {}, runCommandLine: async () => 0 },
    '0',
  );
  const known = new Set([...optionsOf(program), '--help']);
  // These options belong to other programs.
  const prose = page.replace(/(vitest run|make-reports) .*/g, '');
  const mentioned = [...prose.matchAll(/(?<![\w-])--[a-z][a-z0-9-]+/g)].map((match) => match[0]);
  expect(mentioned.length).toBeGreaterThan(30);
  expect(mentioned.filter((option) => !known.has(option))).toEqual([]);
});

test('the page lists every exit code', () => {
  const listed = [...page.matchAll(/^\| (\d+) \|/gm)].map((match) => Number(match[1]));
  const brokenPipe = 141;
  expect(listed).toEqual([...Object.values(CLIENT_EXIT), brokenPipe, ...Object.values(SERVER_EXIT)]);
});

/** The options of a command and its subcommands. */
function optionsOf(command: Command): string[] {
  const visible = command.options.filter((option) => !option.hidden);
  const own = visible.flatMap((option) => option.flags.split(/[ ,]+/));
  return [...own, ...command.commands.flatMap(optionsOf)];
}
