/** Code shared by all client commands: connection setup, text or JSON output, Ctrl-C handling, exit codes and error reports. */

import { shellWord } from '../core/shell-words.ts';
import type { WriteOptions } from '../gen/kindred/v1/types.ts';
import type { ClusterClient } from './client/client.ts';
import { CallFailure } from './client/failure.ts';
import { type ConnectionFlags, openClient, requestIdText } from './client/request-options.ts';
import { CLIENT_EXIT } from './exit-code.ts';
import { sameKeypressMs } from './keypress.ts';
import { ProgressLine } from './output/progress-line.ts';
import { CommandError, type Terminal, UsageError } from './output/terminal.ts';

export interface CommandContext {
  readonly terminal: Terminal;
  /** Sets the exit code. The first nonzero code wins. */
  exit(code: number): void;
}

/** One run of a client command. The command sets the optional fields as it proceeds, so that a failure report can use them. */
export class CommandRun<Flags extends ConnectionFlags = ConnectionFlags> {
  readonly client: ClusterClient;
  readonly flags: Flags;
  readonly terminal: Terminal;
  /** The progress line. It is cleared before any result, note or failure is printed. */
  readonly progress: ProgressLine;
  /** The KEY argument, as it was typed. */
  key?: string;
  /** Set by {@link beginWrite}. */
  requestId?: string;
  /** What to do if the outcome is unknown. Default: the advice for a write to a key. */
  whenUnknown?: string;
  /**
   * This text replaces the usual statement that a rejected request changed nothing. A command sets it if
   * its earlier requests may have changed the cluster.
   */
  whenNotApplied?: string;
  /** Returns the partial result as JSON, or undefined if the command hasn't changed anything yet. */
  soFar?: () => object | undefined;
  readonly #interruption = new AbortController();
  #onInterrupt = (): void => {};
  /** While this listener is registered, SIGINT doesn't end the process. */
  readonly #ignore = (): void => {};

  constructor(client: ClusterClient, flags: Flags, terminal: Terminal) {
    this.client = client;
    this.flags = flags;
    this.terminal = terminal;
    this.progress = new ProgressLine(terminal, flags.json);
  }

  /** With `--json`, prints the result as one line of JSON. Otherwise prints `text`, or calls it if it is a function. */
  print(json: object, text: string | (() => void)): void {
    this.progress.clear();
    if (this.flags.json === true) this.terminal.out(`${JSON.stringify(json)}\n`);
    else if (typeof text === 'string') this.terminal.out(text);
    else text();
  }

  /** Prints a line on standard error, except with `--json`. */
  note(text: string): void {
    this.progress.clear();
    if (this.flags.json !== true) this.terminal.err(`${text}\n`);
  }

  /** Returns a signal that is aborted on the first Ctrl-C. A second Ctrl-C terminates the process as usual. */
  catchInterrupt(): AbortSignal {
    this.#handleInterrupt(() => {
      setTimeout(() => process.off('SIGINT', this.#ignore), sameKeypressMs).unref();
      this.#interruption.abort();
    });
    process.on('SIGINT', this.#ignore);
    return this.interrupted;
  }

  /** The signal of `catchInterrupt`, for objects that are created before the command catches Ctrl-C. */
  get interrupted(): AbortSignal {
    return this.#interruption.signal;
  }

  /** Makes Ctrl-C print `text` before it ends the process. */
  explainInterrupt(text: string): void {
    this.#handleInterrupt(() => {
      this.terminal.err(text);
      // The listener has been removed, so the signal has its default effect.
      process.kill(process.pid, 'SIGINT');
    });
  }

  /** Call this just before a write is sent, so that a failure or Ctrl-C tells the user how to retry it. */
  beginWrite(options: WriteOptions): void {
    this.requestId = requestIdText(options);
    this.explainInterrupt(interruptedText(this.requestId));
  }

  close(): void {
    process.off('SIGINT', this.#onInterrupt).off('SIGINT', this.#ignore);
    this.progress.clear();
    this.client.close();
  }

  #handleInterrupt(listener: () => void): void {
    process.off('SIGINT', this.#onInterrupt).off('SIGINT', this.#ignore).once('SIGINT', listener);
    this.#onInterrupt = listener;
  }
}

/**
 * Turns `command` into a commander action. The command receives the positional arguments and returns its exit code, or nothing on
 * success. CallFailure, CommandError and UsageError are reported as text or JSON. Any other error is a bug and is rethrown.
 */
export function clientAction<Flags extends ConnectionFlags, Args extends unknown[]>(
  context: CommandContext,
  command: (run: CommandRun<Flags>, ...args: Args) => Promise<number | undefined> | Promise<void>,
): (...params: unknown[]) => Promise<void> {
  const { terminal } = context;
  return async (...params) => {
    // Commander passes the options and the command after the arguments.
    const flags = params.at(-2) as Flags;
    let run: CommandRun<Flags> | undefined;
    try {
      run = new CommandRun(await openClient(flags, terminal), flags, terminal);
      context.exit((await command(run, ...(params.slice(0, -2) as Args))) ?? CLIENT_EXIT.ok);
    } catch (error) {
      run?.progress.clear();
      context.exit(await reportFailure(error, terminal, flags, run));
    } finally {
      run?.close();
    }
  };
}

async function reportFailure(
  error: unknown,
  terminal: Terminal,
  flags: ConnectionFlags,
  run: CommandRun | undefined,
): Promise<number> {
  const { key, requestId, whenUnknown, whenNotApplied } = run ?? {};
  const soFar = run?.soFar?.();
  if (error instanceof CallFailure) {
    // Loaded on demand, so that a successful command starts faster.
    const { failureJson, failureText } = await import('./output/failure-text.ts');
    if (flags.json === true)
      terminal.out(`${JSON.stringify({ ...soFar, ...failureJson(error), requestId })}\n`);
    else terminal.err(failureText(error, { flags, key, requestId, whenUnknown, whenNotApplied }));
    return error.exitCode;
  }
  const isUsage = error instanceof UsageError;
  if (!isUsage && !(error instanceof CommandError)) throw error;
  if (flags.json === true) terminal.out(usageJson(error.message, soFar, isUsage ? 'USAGE' : 'FAILED'));
  else terminal.err(`error: ${error.message}\n`);
  return isUsage && soFar === undefined ? CLIENT_EXIT.usage : CLIENT_EXIT.failed;
}

function interruptedText(requestId: string): string {
  return (
    '\ninterrupted: the outcome of the write is UNKNOWN: it may have been applied, or may be applied later\n' +
    `  what to do: retry with --request-id ${shellWord(requestId)}, so that the write is applied only once\n`
  );
}

/** Formats a usage error as JSON. `soFar` is the result of any work that was done before the error was detected. */
export function usageJson(message: string, soFar?: object, code: 'USAGE' | 'FAILED' = 'USAGE'): string {
  const outcome = soFar === undefined ? 'not-applied' : 'unknown';
  return `${JSON.stringify({ ...soFar, error: { message, code, outcome } })}\n`;
}
