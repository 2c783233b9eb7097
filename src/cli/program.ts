import { expandAlias } from '../toolkit/aliases.ts';
import { CLIENT_EXIT } from '../toolkit/exit-code.ts';
import { corruptArgument } from '../toolkit/output/argument-text.ts';
import { escapingTerminal, type Terminal } from '../toolkit/output/terminal.ts';

export interface ProgramOptions {
  readonly version: string;
  /** Returns the raw bytes of the command line, if the system provides them. */
  readonly commandLine?: () => Uint8Array | undefined;
}

/** Runs `kindred` with the arguments after the program name, and returns the exit code. Prints only to `streams`. */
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
      `the argument ${JSON.stringify(corrupt)} is not valid UTF-8: ` +
      'pass KEY and VALUE with --hex or --base64, or use - to read the value from standard input';
    if (asksForJson(args)) terminal.out(await usageJson(message));
    else terminal.err(`error: ${message}\n`);
    return CLIENT_EXIT.usage;
  }
  let exitCode: number = CLIENT_EXIT.ok;
  if (args[0] === '--version' || args[0] === '-V' || args[0] === 'version') {
    terminal.out(`${version}\n`);
    return CLIENT_EXIT.ok;
  }
  // Loaded on demand, because `--version` doesn't need them.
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
    // Commander also throws after printing help or the version, with exit code 0. Any other code is a usage error.
    if (error.exitCode === 0) return CLIENT_EXIT.ok;
    if (asksForJson(args)) terminal.out(await usageJson(error.message.replace(/^error: /, '')));
    return CLIENT_EXIT.usage;
  }
}

/** Loads the module on demand, because it imports the gRPC error types. */
async function usageJson(message: string): Promise<string> {
  return (await import('../toolkit/run-command.ts')).usageJson(message);
}

/** Guesses whether a command line that failed to parse requested JSON. For `dev`, `--json` applies only to the log. */
function asksForJson(args: readonly string[]): boolean {
  const end = args.indexOf('--');
  return args[0] !== 'dev' && args.slice(0, end < 0 ? args.length : end).includes('--json');
}
