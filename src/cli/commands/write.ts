/** `kindred put`, `delete` and `touch`. Every write has a request ID, so that a retry is applied only once. */

import { type Command, Option } from 'commander';
import type { Duration } from '../../gen/google/protobuf/duration.ts';
import {
  type DeleteResponse,
  KeyValueServiceDefinition,
  PutRequest,
  type PutResponse,
  type TouchRequest,
} from '../../gen/kindred/v1/kv.ts';
import type { Key, WriteOptions } from '../../gen/kindred/v1/types.ts';
import { durationOfMs } from '../../grpc-server/protobuf-time.ts';
import type { RangeDeletionFlags } from '../../toolkit/client/range-deletion.ts';
import {
  addConditionOptions,
  addWriteOptions,
  blindOption,
  type ConditionFlags,
  causalityOf,
  conditionOf,
  keyOf,
  localOption,
  parseContext,
  repeatableOption,
  valueBytesOf,
  type WriteFlags,
  writeOptionsOf,
} from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { toBase64Url } from '../../toolkit/output/bytes-text.ts';
import { parseDurationMs } from '../../toolkit/output/duration-text.ts';
import {
  dotJson,
  keyJson,
  ReplicaNames,
  stateJson,
  writeReportJson,
  writeReportText,
} from '../../toolkit/output/response-text.ts';
import { UsageError } from '../../toolkit/output/terminal.ts';
import { printVersions } from '../../toolkit/output/value-output.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';
import { listUnder } from '../help.ts';
import { UINT32_MAX, wholeNumber } from '../number-options.ts';

const previousHelp = 'print the value that this write replaces, instead of the context';

interface DeleteFlags extends RangeDeletionFlags {
  readonly returnPrevious?: boolean;
  readonly purge?: boolean;
}

interface PutFlags extends WriteFlags, ConditionFlags {
  readonly returnPrevious?: boolean;
  readonly file?: string;
  readonly blind?: string;
  readonly ttl?: string;
  readonly keepTtl?: boolean;
  readonly contentType?: string;
  readonly metadata: readonly string[];
}

export function addWriteCommands(program: Command, context: CommandContext): void {
  addConditionOptions(
    addWriteOptions(
      program
        .command('put <key> [value]')
        .description('write a value and print the new context')
        .addHelpText(
          'after',
          '\nPass the value as an argument or with --file. To read it from standard input, use "-" as the value\n' +
            "or the file name. A value can be up to 1 MiB. Without --ttl or --keep-ttl, the bucket's default TTL\n" +
            'applies.',
        ),
    ),
  )
    .option('-f, --file <path>', 'read the exact bytes of the value from this file')
    .addOption(blindOption())
    .option('--ttl <duration>', 'expire the value after this long, such as 30s, 5m or 1h')
    .option('--keep-ttl', 'keep the expiration time of the value that this write replaces')
    .option('--return-previous', previousHelp)
    .option('--content-type <type>', 'content type to store with the value')
    .addOption(repeatableOption('--metadata <name=value>', 'metadata to store with the value; repeatable'))
    .action(clientAction(context, put));

  addDeleteCommand(program, context);

  addWriteOptions(
    program.command('touch <key>').description('change when a key expires without changing its value'),
  )
    .option('--ttl <duration>', 'expire the value after this long, such as 30s, 5m or 1h')
    .option('--never', 'remove the expiration time')
    .option('--return-value', 'print the value instead of the context')
    .action(clientAction(context, touch));
}

function addDeleteCommand(program: Command, context: CommandContext): void {
  const command = addConditionOptions(
    addWriteOptions(
      program
        .command('delete [key]')
        .description('delete a key or a range of keys')
        .addHelpText(
          'after',
          '\nWith a key, the command prints the new context, and it succeeds even if the key is absent. Without a\n' +
            'key, select a range with --prefix, --start, --end, --whole-group or --whole-bucket.',
        ),
    ),
  )
    .option('--return-previous', previousHelp)
    .option('--purge', "also erase the key's history, for example if it holds a secret")
    .option('--prefix <prefix>', 'delete the keys that start with this prefix')
    .option('--start <key>', 'first key of the range (inclusive)')
    .option('--end <key>', 'end of the range (exclusive)')
    .option('--whole-group', 'delete all keys in the --group')
    .option('--whole-bucket', 'delete all keys in the bucket')
    .option('--dry-run', 'count the keys in the range without deleting them')
    .option(
      '--written-before <time>',
      'delete only keys written before this time; use it to resume an interrupted range deletion',
    )
    .addOption(
      new Option(
        '--keys-per-second <count>',
        "maximum deletion rate (default: the node's setting)",
      ).argParser(wholeNumber(1, UINT32_MAX)),
    )
    .addOption(localOption())
    .addOption(
      new Option('--cancel <id>', 'stop the range deletion with this ID').conflicts([
        'prefix',
        'start',
        'end',
        'wholeGroup',
        'wholeBucket',
        'dryRun',
      ]),
    )
    .action(clientAction(context, deleteKeys));
  const ofRange = ['--prefix', '--start', '--end', '--whole-group', '--whole-bucket', '--dry-run'];
  listUnder(command, 'Range options:', [
    ...ofRange,
    '--written-before',
    '--keys-per-second',
    '--local',
    '--cancel',
  ]);
}

async function put(
  run: CommandRun<PutFlags>,
  keyText: string,
  valueText: string | undefined,
): Promise<number> {
  const { flags, terminal } = run;
  run.key = keyText;
  const key = keyOf(keyText, flags);
  const options = writeOptionsOf(flags);
  const request = PutRequest.create({
    key,
    causality: causalityOf(flags),
    expiry: putExpiryOf(flags),
    returnPrevious: flags.returnPrevious,
    ...conditionOf(flags),
    value: {
      data: await valueBytesOf(valueText, flags, terminal),
      contentType: flags.contentType ?? '',
      metadata: metadataOf(flags.metadata),
    },
  });
  const response = await run.client.mutate(KeyValueServiceDefinition, 'put', {
    ...request,
    options: announcedOptions(run, options),
  });
  return await printWritten(run, key, response, flags.returnPrevious && 'previous');
}

async function touch(
  run: CommandRun<WriteFlags & { ttl?: string; never?: boolean; returnValue?: boolean }>,
  keyText: string,
): Promise<number> {
  const { client, flags } = run;
  run.key = keyText;
  const key = keyOf(keyText, flags);
  const options = writeOptionsOf(flags);
  const context = parseContext(flags.context, '--context') ?? new Uint8Array();
  const expiry = touchExpiryOf(flags);
  const request = {
    key,
    context,
    expiry,
    returnValue: flags.returnValue,
    options: announcedOptions(run, options),
  };
  const response = await client.mutate(KeyValueServiceDefinition, 'touch', request);
  if (!response.applied) run.note('absent: nothing to touch');
  const exit = await printWritten(run, key, response, flags.returnValue && 'current');
  return response.applied ? exit : CLIENT_EXIT.absent;
}

async function deleteKeys(run: CommandRun<DeleteFlags>, keyText: string | undefined): Promise<number> {
  const { flags } = run;
  const { purge, returnPrevious } = flags;
  if (keyText === undefined && (purge ?? returnPrevious) !== undefined)
    throw new UsageError(
      `${purge ? '--purge' : '--return-previous'} applies to a single key, but KEY is missing`,
    );
  if (keyText === undefined) return (await import('../../toolkit/client/range-deletion.ts')).deleteRange(run);
  run.key = keyText;
  checkIsOneKey(flags);
  const key = keyOf(keyText, flags);
  const options = writeOptionsOf(flags);
  const request = { key, causality: causalityOf(flags), ...conditionOf(flags), purge, returnPrevious };
  const response = await run.client.mutate(KeyValueServiceDefinition, 'delete', {
    ...request,
    options: announcedOptions(run, options),
  });
  if (response.existed === false && returnPrevious !== true) run.note('the key was already absent');
  else if (response.existed === true && run.terminal.errIsTerminal) run.note('deleted');
  return await printWritten(run, key, response, returnPrevious && 'previous');
}

/** Announces a write, and returns the options to send. The write counts as a retry if the user supplied the request ID. */
export function announcedOptions(run: CommandRun<WriteFlags>, options: WriteOptions): WriteOptions {
  run.beginWrite(options);
  return { ...options, retry: run.flags.requestId !== undefined };
}

function checkIsOneKey(flags: RangeDeletionFlags): void {
  const { prefix, start, end, wholeGroup, wholeBucket, dryRun, writtenBefore, keysPerSecond } = flags;
  const ofRange = [prefix, start, end, wholeGroup, wholeBucket, dryRun, writtenBefore, keysPerSecond];
  if (flags.local === true)
    throw new UsageError('--local applies to a range. To delete a key locally, use --level local-quorum');
  if ([...ofRange, flags.cancel].every((option) => option === undefined)) return;
  throw new UsageError('KEY and range options cannot be used together');
}

export function ttlOf(text: string): Duration {
  return durationOfMs(parseDurationMs(text, '--ttl'));
}

function putExpiryOf(flags: PutFlags): PutRequest['expiry'] {
  if (flags.ttl !== undefined && flags.keepTtl === true) {
    throw new UsageError('--ttl and --keep-ttl cannot be used together');
  }
  if (flags.ttl !== undefined) return { $case: 'ttl', value: ttlOf(flags.ttl) };
  return flags.keepTtl === true ? { $case: 'keepExpiry', value: true } : undefined;
}

function touchExpiryOf(flags: { ttl?: string; never?: boolean }): TouchRequest['expiry'] {
  if ((flags.ttl === undefined) === (flags.never !== true)) {
    throw new UsageError('specify exactly one of --ttl and --never');
  }
  return flags.ttl === undefined
    ? { $case: 'never', value: true }
    : { $case: 'ttl', value: ttlOf(flags.ttl) };
}

function metadataOf(entries: readonly string[]): { [name: string]: string } {
  return Object.fromEntries(
    entries.map((entry) => {
      const split = entry.indexOf('=');
      if (split < 1) throw new UsageError(`--metadata "${entry}" must be name=value`);
      return [entry.slice(0, split), entry.slice(split + 1)];
    }),
  );
}

/** The response to a put, a delete or a touch. */
type Written = Pick<PutResponse, 'context' | 'report'> & Partial<DeleteResponse>;

/**
 * Prints the context, or the state that the user has `asked` for, on standard output and the rest on standard error. Returns the exit code,
 * which is 1 if a condition failed.
 */
async function printWritten(
  { terminal, flags, requestId }: CommandRun<WriteFlags>,
  key: Key,
  written: Written,
  asked: 'previous' | 'current' | false | undefined,
): Promise<number> {
  const context = toBase64Url(written.context);
  const { applied = true, revision, existed } = written;
  const state = asked ? written[asked] : undefined;
  let exit: number = applied || revision === undefined ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
  if (asked && applied && state === undefined) {
    terminal.err(
      'the write was applied, but the node did not return the value. Either it runs an earlier release, or an earlier attempt made the write\n',
    );
    exit = CLIENT_EXIT.outputLost;
  }
  if (flags.json === true) {
    const response = {
      key: keyJson(key),
      applied,
      ...(revision !== undefined && { revision }),
      existed,
      ...(asked && state && { [asked]: stateJson(state) }),
      dot: dotJson(written.dot),
      context,
      requestId,
      report: writeReportJson(written.report),
    };
    terminal.out(`${JSON.stringify(response)}\n`);
    return exit;
  }
  if (!asked) terminal.out(`${context}\n`);
  if (state !== undefined) await printVersions(terminal, flags, state);
  if (applied && state?.versions.length === 0) terminal.err('absent: the key had no value\n');
  if (exit === CLIENT_EXIT.failed)
    terminal.err(`the condition failed, so nothing was written: the key is at revision ${revision}\n`);
  if (!terminal.errIsTerminal) return exit;
  if (revision !== undefined && applied) terminal.err(`revision ${revision}; `);
  if (written.dot !== undefined) terminal.err(`dot ${new ReplicaNames([written.dot]).dot(written.dot)}; `);
  if (written.report !== undefined) terminal.err(`${writeReportText(written.report)}\n`);
  return exit;
}
