/** `kindred completion`: scripts that make the shell complete commands, options and their values. */

import { script } from '@bomb.sh/tab';
import tab from '@bomb.sh/tab/commander';
import type { Command } from 'commander';
import type { CommandContext } from '../run-command.ts';

/** Adds the command to `program`, which must have all its other commands by then. */
export function addCompletionCommand(program: Command, { terminal }: CommandContext): void {
  tab(program, { completionCommandName: 'completion' });
  program.commands
    .find((command) => command.name() === 'completion')
    ?.description('print a completion script for bash, zsh, fish or powershell')
    .action((shell: string) => terminal.out(completionScript(shell)));
}

/** The script for one shell. People source it again with their ~/.bashrc, and bash refuses to set `readonly` variables twice. */
function completionScript(shell: string): string {
  let text = '';
  // The library has no function that returns the script: it prints.
  const { log } = console;
  console.log = (line: string) => {
    text += `${line}\n`;
  };
  try {
    script(shell, 'kindred', 'kindred');
  } finally {
    console.log = log;
  }
  return text.replace(/^readonly /gm, '');
}
