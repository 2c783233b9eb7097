import { script } from '@bomb.sh/tab';
import tab from '@bomb.sh/tab/commander';
import type { Command } from 'commander';
import type { CommandContext } from '../../toolkit/run-command.ts';

/** Must be called after all other commands have been added. */
export function addCompletionCommand(program: Command, { terminal }: CommandContext): void {
  tab(program, { completionCommandName: 'completion' });
  program.commands
    .find((command) => command.name() === 'completion')
    ?.description('print a completion script for bash, zsh, fish or powershell')
    .action((shell: string) => terminal.out(completionScript(shell)));
}

/** Removes `readonly` from the script, because bash would report errors when the user sources ~/.bashrc again. */
function completionScript(shell: string): string {
  let text = '';
  // The library prints the script instead of returning it, so capture the output.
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
