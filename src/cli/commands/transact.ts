/** `kindred transact` runs a transaction that is written in the JSON form of the HTTP API. */

import type { Command } from 'commander';
import { OperationError } from '../../core/failure.ts';
import { shellWord } from '../../core/shell-words.ts';
import { KeyValueServiceDefinition } from '../../gen/kindred/v1/kv.ts';
import type { Key } from '../../gen/kindred/v1/types.ts';
import { openFile, openStream } from '../../importer/input-text.ts';
import { parseEncoding } from '../../importer/row-options.ts';
import { CallFailure } from '../../toolkit/client/failure.ts';
import {
  addConnectionOptions,
  type WriteFlags,
  writeOptionsOf,
} from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { expandHome } from '../../toolkit/home-path.ts';
import { bodyPreview, getJson, keyText } from '../../toolkit/output/response-text.ts';
import { lineColumns, type Terminal, UsageError } from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';
import { announcedOptions } from './write.ts';

/** A transaction is at most 4 MiB, and JSON needs up to six characters for a byte. */
const textLengthMax = 32 * 1024 * 1024;

const help = `
The command reads JSON from FILE, or from standard input. If a check fails, nothing is written and the
exit code is 1. A check has a "key" and one of "absent", "present", "revision", "value", "atLeast"
and "atMost". A write has a "key" and one of "put", "delete" and "add".`;

export function addTransactCommand(program: Command, context: CommandContext): void {
  addConnectionOptions(
    program
      .command('transact [file]')
      .description('change or read several keys atomically')
      .addHelpText('after', help),
  )
    .option(
      '-b, --bucket <name>',
      'linearizable bucket to use, or BUCKET/GROUP to set the default group',
      'default',
    )
    .option(
      '--request-id <id>',
      'request ID of 32 hex digits; a retry within 10 minutes has the same outcome (default: random)',
    )
    .option(
      '--encoding <name>',
      'text encoding of the input, such as windows-1252 (default: UTF-8, or as the byte order mark says)',
      parseEncoding,
    )
    .action(clientAction(context, transact));
}

async function transact(
  run: CommandRun<WriteFlags & { readonly encoding?: string }>,
  file: string | undefined,
): Promise<number> {
  const { client, flags, terminal } = run;
  const options = writeOptionsOf(flags);
  const { json, text } = await readJson(file, flags.encoding, terminal);
  const { transactionOf, countsJson, notAppliedOf, withJsonNames } = await import(
    '../../http-api/keys/transaction-json.ts'
  );
  try {
    const transaction = transactionOf(flags.bucket, json, Buffer.from(text));
    if (transaction.kind === 'read') return await readKeys(run, transaction.keys);
    const announced = announcedOptions(run, options);
    const { requestId } = run;
    run.whenUnknown = `run the same transaction with --request-id ${shellWord(requestId as string)} within 10 minutes, so that it is applied only once`;
    const response = await client.mutate(KeyValueServiceDefinition, 'transact', {
      ...transaction.request,
      options: announced,
    });
    const { applied, failedCheck = null, revisions, replayed } = response;
    run.print({ applied, failedCheck, revisions, replayed, counts: countsJson(response), requestId }, () => {
      if (applied) terminal.out(replayed ? 'applied by an earlier attempt\n' : 'applied\n');
      else run.note(notAppliedOf(response).message);
    });
    return applied ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
  } catch (error) {
    if (error instanceof OperationError && error.failure.kind === 'invalid')
      throw new UsageError(`${error.failure.field}: ${error.failure.problem}`, { cause: error });
    if (error instanceof CallFailure) error.message = withJsonNames(error.message);
    throw error;
  }
}

async function readKeys(run: CommandRun, keys: Key[]): Promise<number> {
  const { results } = await run.client.query(KeyValueServiceDefinition, 'transactGet', { keys });
  const lines = results.map(({ versions: [version] }, at) => {
    const value = version === undefined ? '(absent)' : bodyPreview(version, lineColumns(run.terminal));
    return `${keyText(keys[at] as Key)}: ${value}\n`;
  });
  run.print({ results: results.map((state, at) => getJson(keys[at] as Key, state)) }, lines.join(''));
  return CLIENT_EXIT.ok;
}

async function readJson(
  file: string | undefined,
  encoding: string | undefined,
  terminal: Terminal,
): Promise<{ readonly json: unknown; readonly text: string }> {
  if (file === undefined ? terminal.stdin.isTTY === true : file.startsWith('{'))
    throw new UsageError('pass the name of a JSON file, or pipe the JSON to standard input (see --help)');
  const input = await (file === undefined || file === '-'
    ? openStream(terminal.stdin, 'standard input', encoding)
    : openFile(expandHome(file), encoding));
  const { parseExactly } = await import('../../http-api/exact-json.ts');
  let text = '';
  try {
    for await (const chunk of input.chunks) {
      text += chunk;
      if (text.length > textLengthMax)
        throw new UsageError(`${input.name} is too large; a transaction can be at most 4 MiB`);
    }
    return { json: parseExactly(text), text };
  } catch (cause) {
    // Deeply nested input overflows the stack, which is a RangeError.
    if (!(cause instanceof SyntaxError || cause instanceof RangeError)) throw cause;
    throw new UsageError(`${input.name} must contain one JSON object: ${cause.message}`, { cause });
  } finally {
    input.close();
  }
}
