/** How every client command ends: an exit code, and a failure told in the form that was asked for. */

import type { ClusterClient } from './client/client.ts';
import { CallFailure } from './client/failure.ts';
import { type ConnectionFlags, openClient } from './client/request-options.ts';
import { CLIENT_EXIT } from './exit-code.ts';
import type { FailedCommand } from './output/failure-text.ts';
import type { RepeatedFlags } from './output/suggested-command.ts';
import { type Terminal, UsageError } from './output/terminal.ts';

/** What the commands of one run share: where to print, and the exit code they end with. */
export interface CommandContext {
  readonly terminal: Terminal;
  /** The first code that is not 0 stays. */
  exit(code: number): void;
}

/** What a command is about, as far as its failure needs to know. */
interface CommandSubject {
  /** KEY, as it was typed. */
  readonly key?: string;
  /** The id of the write, once it was sent. */
  readonly requestId?: () => string | undefined;
  /** What to do when nobody knows whether the command has changed anything. Default: the advice for writes. */
  readonly whenUnknown?: string;
  /** What the command has done so far, as it would answer with `json`. `undefined`: nothing. */
  readonly soFar?: () => object | undefined;
}

/**
 * Runs `command` with a client for the endpoints that the flags name, and sets the exit code it returns. Failed calls and wrong
 * arguments are told in words, or as JSON with `json`. Any other error is a defect of this program and is thrown.
 */
export async function runClientCommand(
  context: CommandContext,
  flags: RepeatedFlags & ConnectionFlags,
  command: (client: ClusterClient) => Promise<{ readonly exit: number }>,
  { key, requestId, whenUnknown, soFar }: CommandSubject = {},
): Promise<void> {
  let client: ClusterClient | undefined;
  const onInterrupt = (): void => {
    const id = requestId?.();
    if (id !== undefined) context.terminal.err(interruptedText(id));
    // The listener is gone by now, so this ends the process as if there had been none.
    process.kill(process.pid, 'SIGINT');
  };
  // Commands that write nothing have listeners of their own, or need none.
  if (requestId !== undefined) process.once('SIGINT', onInterrupt);
  try {
    client = await openClient(flags, context.terminal);
    context.exit((await command(client)).exit);
  } catch (error) {
    const failed = { flags, key, requestId: requestId?.(), whenUnknown };
    context.exit(await tell(error as Error, context.terminal, flags.json === true, failed, soFar?.()));
  } finally {
    process.off('SIGINT', onInterrupt);
    client?.close();
  }
}

async function tell(
  error: Error,
  terminal: Terminal,
  json: boolean,
  failed: FailedCommand,
  soFar: object | undefined,
): Promise<number> {
  if (error instanceof CallFailure) {
    // Loaded on demand, so that a successful command starts faster.
    const { failureJson, failureText } = await import('./output/failure-text.ts');
    const { requestId } = failed;
    if (json) {
      terminal.out(
        `${JSON.stringify({ ...soFar, ...failureJson(error), ...(requestId !== undefined && { requestId }) })}\n`,
      );
    } else terminal.err(failureText(error, failed));
    return error.exitCode;
  }
  if (!(error instanceof UsageError)) throw error;
  if (json) terminal.out(usageJson(error.message, soFar));
  else terminal.err(`error: ${error.message}\n`);
  return soFar === undefined ? CLIENT_EXIT.usage : CLIENT_EXIT.failed;
}

function interruptedText(requestId: string): string {
  return (
    '\ninterrupted: the outcome of the write is UNKNOWN: it may have happened, or may appear later\n' +
    `  what to do: send it again with --request-id ${requestId}: then it counts once\n`
  );
}

/** The JSON answer to a command line that asks for something impossible. `soFar`: what was done before that came to light. */
export function usageJson(message: string, soFar?: object): string {
  const outcome = soFar === undefined ? 'not-applied' : 'unknown';
  return `${JSON.stringify({ ...soFar, error: { message, code: 'USAGE', outcome } })}\n`;
}
