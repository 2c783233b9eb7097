/** The command line of Kindred: how a run ends. */

import { expandAlias } from './aliases.ts';
import { CLIENT_EXIT } from './exit-code.ts';
import { corruptArgument } from './output/argument-text.ts';
import { escapingTerminal, type Terminal } from './output/terminal.ts';

/** What the process knows of the program. */
export interface ProgramOptions {
  readonly version: string;
  /** The bytes of the command line, where the system tells them. */
  readonly commandLine?: () => Uint8Array | undefined;
}

/** Runs `kindred` with these arguments (without the program's own name). Returns the exit code; prints only to `streams`. */
export async function runKindred(
  typed: readonly string[],
  streams: Terminal,
  { version, commandLine = () => undefined }: ProgramOptions,
): Promise<number> {
  const args = expandAlias(typed);
  const terminal = escapingTerminal(streams);
  const corrupt = corruptArgument(args, commandLine);
  if (corrupt !== undefined) {
    const message =
      `the argument ${JSON.stringify(corrupt)} is not valid UTF-8, and was not taken as it is: ` +
      'give KEY and VALUE with --hex or --base64, or the value on standard input with -';
    if (asksForJson(args)) terminal.out(await usageJson(message));
    else terminal.err(`error: ${message}\n`);
    return CLIENT_EXIT.usage;
  }
  let exitCode: number = CLIENT_EXIT.ok;
  if (args[0] === '--version' || args[0] === '-V' || args[0] === 'version') {
    terminal.out(`${version}\n`);
    return CLIENT_EXIT.ok;
  }
  // Loaded only now, because `--version` needs none of it.
  const [{ CommanderError }, { buildProgram }] = await Promise.all([
    import('commander'),
    import('./commands.ts'),
  ]);
  const program = await buildProgram(
    {
      terminal,
      runCommandLine: (words, other) => runKindred(words, other, { version }),
      exit: (code) => {
        if (exitCode === CLIENT_EXIT.ok) exitCode = code;
      },
    },
    version,
    args[0],
  );
  try {
    await program.parseAsync([...args], { from: 'user' });
    return exitCode;
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    // Help and version end so as well, with 0. Anything else that commander refuses is wrong usage.
    if (error.exitCode === 0) return CLIENT_EXIT.ok;
    if (asksForJson(args)) terminal.out(await usageJson(error.message.replace(/^error: /, '')));
    return CLIENT_EXIT.usage;
  }
}

/** Loaded only for this, because it brings the errors of gRPC along. */
async function usageJson(message: string): Promise<string> {
  return (await import('./run-command.ts')).usageJson(message);
}

/** Whether the answer was to be JSON, as far as a command line that does not parse can tell. For `dev` it is the log. */
function asksForJson(args: readonly string[]): boolean {
  const end = args.indexOf('--');
  return args[0] !== 'dev' && args.slice(0, end < 0 ? args.length : end).includes('--json');
}
