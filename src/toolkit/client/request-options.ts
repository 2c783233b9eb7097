/** Shared command-line options, and their conversion to request fields. */

import { randomBytes } from 'node:crypto';
import { readFile, stat } from 'node:fs/promises';
import { type Command, InvalidArgumentError, Option } from 'commander';
import { ClusterChoice } from '../../../clients/typescript/src/cluster-choice.ts';
import { consistencyLevels } from '../../core/consistency-level.ts';
import { grouped } from '../../core/failure.ts';
import type { Condition } from '../../gen/kindred/v1/kv.ts';
import {
  BlindWrite,
  ConflictMode,
  ConsistencyLevel,
  Durability,
  Handoff,
  Key,
  type KeyRange,
  ReadOptions,
  WriteOptions,
} from '../../gen/kindred/v1/types.ts';
import { expandHome } from '../home-path.ts';
import { type ByteEncoding, parseBase64, parseBytes } from '../output/bytes-text.ts';
import { parseDurationMs } from '../output/duration-text.ts';
import { readStdin, type Terminal, UsageError } from '../output/terminal.ts';
import { acceptBucketGroup } from './bucket-group.ts';
import { ClusterClient } from './client.ts';
import { connectionSettings, type TargetFlags } from './connection-settings.ts';
import { CallFailure } from './failure.ts';
import { endpointsInRegion } from './regions.ts';

export interface ConnectionFlags extends TargetFlags {
  readonly timeout: string;
  readonly json?: boolean;
}

export interface KeyFlags extends ConnectionFlags {
  readonly bucket: string;
  readonly group?: string;
  readonly base64?: boolean;
  readonly hex?: boolean;
}

export interface RangeFlags extends KeyFlags {
  readonly prefix?: string;
  readonly start?: string;
  readonly end?: string;
}

export interface StrengthFlags {
  readonly level?: string;
  readonly replicas?: number;
}

export interface ReadFlags extends KeyFlags, StrengthFlags {
  readonly minContext?: string;
  readonly fallback?: string;
  readonly onConflict?: string;
}

export interface WriteFlags extends KeyFlags, StrengthFlags {
  readonly context?: string;
  readonly durability?: string;
  readonly handoff?: string;
  readonly requestId?: string;
}

export const LEVEL_NAMES: readonly string[] = consistencyLevels;
export const READ_LEVEL_NAMES: readonly string[] = LEVEL_NAMES.filter((name) => name !== 'any');
const durabilities: Readonly<Record<string, Durability>> = {
  buffered: Durability.DURABILITY_BUFFERED,
  'sync-one': Durability.DURABILITY_SYNC_ONE,
  'sync-quorum': Durability.DURABILITY_SYNC_QUORUM,
};
const handoffs: Readonly<Record<string, Handoff>> = {
  strict: Handoff.HANDOFF_STRICT,
  sloppy: Handoff.HANDOFF_SLOPPY,
};
const blindWrites: Readonly<Record<string, BlindWrite>> = {
  overwrite: BlindWrite.BLIND_WRITE_OVERWRITE,
  'add-sibling': BlindWrite.BLIND_WRITE_ADD_SIBLING,
  reject: BlindWrite.BLIND_WRITE_REJECT,
};

/** The maximum for `--timeout`. Nodes apply their own limit anyway, which is a few seconds by default. */
const TIMEOUT_MS_MAX = 3_600_000;
/** The hard limit, which no bucket setting can raise. */
const VALUE_BYTES_MAX = 1024 * 1024;

/** Ends a group of shared options, so that `--help` lists later options as the command's own. */
const noGroup = '';

export function addConnectionOptions(command: Command, timeout = '5s'): Command {
  return command
    .optionsGroup('Connection options:')
    .addOption(
      repeatableOption(
        '-e, --endpoint <host:port>',
        'node to connect to, or a URL such as kindred://a,b (kindreds://a,b for TLS); for failover, repeat the option or separate addresses with commas',
        '$KINDRED_ENDPOINT or 127.0.0.1:7400',
      ),
    )
    .option(
      '--ca <file>',
      'use TLS and trust the CAs in this file; "system" trusts the system CAs (default: $KINDRED_CA)',
    )
    .option('--cert <file>', 'client certificate (default: $KINDRED_CERT)')
    .option('--key <file>', 'private key of the client certificate (default: $KINDRED_KEY)')
    .option('--token <token>', 'access token, or @FILE to read it from a file (default: $KINDRED_TOKEN)')
    .option('--cluster <name>', 'a cluster in ~/.config/kindred/clusters.yaml ($KINDRED_CLUSTER)')
    .option(
      '--timeout <duration>',
      'request timeout, up to 1h; nodes cap it at their timeouts.request_ms_max',
      timeout,
    )
    .option('--json', 'print the result as JSON in a stable format')
    .optionsGroup(noGroup);
}

export function addKeyOptions(command: Command): Command {
  return acceptBucketGroup(addConnectionOptions(command))
    .optionsGroup('Key options:')
    .option('-b, --bucket <name>', 'bucket to use, or BUCKET/GROUP for a key group', 'default')
    .option('--group <group>', 'key group; the keys of a group are stored together in one partition')
    .addOption(new Option('--base64', 'read and print keys and values as base64').conflicts('hex'))
    .addOption(new Option('--hex', 'read and print keys and values as hex').conflicts('base64'))
    .optionsGroup(noGroup);
}

export function addReadOptions(command: Command): Command {
  return addKeyOptions(command)
    .addOption(levelOption("consistency level of the read (default: the bucket's setting)", READ_LEVEL_NAMES))
    .addOption(replicasOption())
    .option(
      '--min-context <context>',
      'return data at least as recent as this context, to read your own writes',
    )
    .option(
      '--fallback <levels>',
      'weaker levels to try in order if the requested level cannot be met, such as two,one',
    );
}

export function addWriteOptions(command: Command): Command {
  return addKeyOptions(command)
    .optionsGroup('Write options:')
    .addOption(levelOption("consistency level of the write (default: the bucket's setting)", LEVEL_NAMES))
    .addOption(replicasOption())
    .option(
      '-c, --context <context>',
      'replace exactly the versions in this context, a base64url string from get, put or delete',
    )
    .addOption(durabilityOption("which replicas must sync the write to disk (default: the bucket's setting)"))
    .addOption(
      new Option(
        '--handoff <mode>',
        "sloppy handoff counts fallback nodes toward the consistency level (default: the bucket's setting)",
      ).choices(Object.keys(handoffs)),
    )
    .option(
      '--request-id <id>',
      'request ID of 32 hex digits; for 10 minutes, an ID is applied at most once (default: random)',
    )
    .optionsGroup(noGroup);
}

/** Creates `--level`, which also accepts the API's spelling, such as `LOCAL_QUORUM` for `local-quorum`. */
export function levelOption(description: string, names: readonly string[]): Option {
  const option = new Option('-l, --level <level>', description).choices(names);
  const { parseArg } = option;
  return option.argParser((text: string, before: unknown) =>
    parseArg?.call(option, text.toLowerCase().replaceAll('_', '-'), before),
  );
}

/** Creates `--local`, for bulk commands that use EACH_QUORUM by default. */
export function localOption(): Option {
  return new Option(
    '--local',
    "use only the replicas in the node's region, which may lack recent writes from other regions (default: a majority in every region)",
  );
}

export function durabilityOption(description: string): Option {
  return new Option('--durability <mode>', description).choices(Object.keys(durabilities));
}

export function replicasOption(): Option {
  const description = 'number of replicas that must respond, instead of --level';
  return new Option('--replicas <count>', description).argParser(parseCount).conflicts('level');
}

export function blindOption(): Option {
  return new Option(
    '--blind <mode>',
    "what a write without --context does to an existing value (default: the bucket's setting)",
  )
    .choices(Object.keys(blindWrites))
    .conflicts('context');
}

export interface ConditionFlags {
  readonly ifAbsent?: boolean;
  readonly ifPresent?: boolean;
  readonly ifRevision?: number;
  readonly ifValue?: string;
  readonly base64?: boolean;
  readonly hex?: boolean;
}

const CONDITION_NAMES = ['ifAbsent', 'ifPresent', 'ifRevision', 'ifValue'];

/** Adds the mutually exclusive `--if-...` options for conditional writes. */
export function addConditionOptions(command: Command): Command {
  const options = [
    new Option('--if-absent', 'write only if the key has no value'),
    new Option('--if-present', 'write only if the key has a value'),
    new Option('--if-revision <revision>', 'write only if the key is still at this revision').argParser(
      parseNatural,
    ),
    new Option('--if-value <value>', 'write only if the key has exactly this value'),
  ];
  for (const option of options) {
    const others = CONDITION_NAMES.filter((name) => name !== option.attributeName());
    command.addOption(option.helpGroup('Condition options:').conflicts(['context', 'blind', ...others]));
  }
  return command;
}

export function conditionOf(flags: ConditionFlags): { condition?: Condition } {
  const { ifAbsent, ifPresent, ifRevision, ifValue } = flags;
  if (ifAbsent === true) return { condition: { test: { $case: 'absent', value: true } } };
  if (ifPresent === true) return { condition: { test: { $case: 'present', value: true } } };
  if (ifRevision !== undefined) return { condition: { test: { $case: 'revision', value: ifRevision } } };
  if (ifValue === undefined) return {};
  return {
    condition: { test: { $case: 'data', value: parseBytes(ifValue, encodingOf(flags), '--if-value') } },
  };
}

export async function openClient(flags: ConnectionFlags, terminal: Terminal): Promise<ClusterClient> {
  const { endpoints, regions, ...settings } = await connectionSettings(flags, terminal.environment);
  const timeoutMs = parseDurationMs(flags.timeout, '--timeout');
  if (timeoutMs > TIMEOUT_MS_MAX) {
    throw new UsageError(
      `--timeout is "${flags.timeout}", but must be at most 1h; nodes also limit each request to their timeouts.request_ms_max`,
    );
  }
  const notify = (notice: string): void => terminal.err(`${notice}\n`);
  const cluster = new ClusterChoice(endpoints, (warning) => notify(`warning: ${warning}`));
  cluster.timeoutMs = timeoutMs;
  const client = new ClusterClient(endpoints, { timeoutMs, cluster, ...settings });
  await client.chooseCluster(timeoutMs);
  const [ownRegion, ...failover] = regions;
  if (ownRegion === undefined || cluster.tie !== undefined) return client;
  const chosen = await endpointsInRegion(client, ownRegion, failover, notify).finally(() => client.close());
  return new ClusterClient(chosen, { timeoutMs, cluster, ...settings });
}

export function encodingOf(flags: { readonly base64?: boolean; readonly hex?: boolean }): ByteEncoding {
  return flags.base64 === true ? 'base64' : flags.hex === true ? 'hex' : 'text';
}

function groupOf(flags: KeyFlags): Uint8Array | undefined {
  if (flags.group === undefined) return undefined;
  if (flags.group === '') throw new UsageError('--group is empty: omit it for keys without a group');
  return parseBytes(flags.group, encodingOf(flags), '--group');
}

export function rangeOf(flags: RangeFlags): KeyRange {
  const bound = (name: 'prefix' | 'start' | 'end'): Uint8Array =>
    parseBytes(flags[name] ?? '', encodingOf(flags), `--${name}`);
  const { bucket } = flags;
  return { bucket, group: groupOf(flags), prefix: bound('prefix'), start: bound('start'), end: bound('end') };
}

export function keyOf(text: string, flags: KeyFlags): Key {
  const key = parseBytes(text, encodingOf(flags), 'KEY');
  if (key.length === 0) throw new UsageError('KEY is empty, but must be 1 to 1024 bytes long');
  const group = groupOf(flags);
  if (group === undefined) return Key.create({ bucket: flags.bucket, key });
  return Key.create({ bucket: flags.bucket, group, groupKey: key });
}

/**
 * Reads the value from VALUE, `--file` or standard input. Standard input requires an explicit `-`, because in a script it may be
 * empty by accident.
 */
export async function valueBytesOf(
  text: string | undefined,
  flags: { readonly file?: string; readonly base64?: boolean; readonly hex?: boolean },
  terminal: Terminal,
): Promise<Uint8Array> {
  const data = await anyValueBytesOf(text, flags, terminal);
  checkValueBytes(data.length);
  return data;
}

async function anyValueBytesOf(
  text: string | undefined,
  flags: { readonly file?: string; readonly base64?: boolean; readonly hex?: boolean },
  terminal: Terminal,
): Promise<Uint8Array> {
  if (flags.file !== undefined && text !== undefined) {
    throw new UsageError('VALUE and --file cannot be used together');
  }
  if (flags.file === '-') return readStdin(terminal);
  if (flags.file !== undefined) return readValueFile(expandHome(flags.file));
  if (text === undefined) {
    throw new UsageError(
      'VALUE is missing: pass it as an argument, with --file PATH, or as - to read standard input. If VALUE starts with -, put -- before KEY',
    );
  }
  if (text !== '-') return parseBytes(text, encodingOf(flags), 'VALUE');
  const input = await readStdin(terminal);
  const encoding = encodingOf(flags);
  return encoding === 'text'
    ? input
    : // The output of `base64` and `xxd -p` contains line breaks.
      parseBytes(new TextDecoder().decode(input).replace(/\s/g, ''), encoding, 'standard input');
}

async function readValueFile(path: string): Promise<Uint8Array> {
  try {
    // Check the size first, to reject a huge file without reading it.
    checkValueBytes((await stat(path)).size);
    return await readFile(path);
  } catch (cause) {
    if (cause instanceof CallFailure) throw cause;
    throw new UsageError(`--file: ${(cause as Error).message}`, { cause });
  }
}

/** Rejects an oversized value locally, with the error that a node would return. */
function checkValueBytes(length: number): void {
  if (length <= VALUE_BYTES_MAX) return;
  throw new CallFailure({
    message: `value.data: ${grouped(length)} bytes; the limit is ${grouped(VALUE_BYTES_MAX)} bytes (1 MiB). Nothing was sent`,
    code: 'INVALID_ARGUMENT',
    reason: 'TOO_LARGE',
    outcome: 'not-applied',
  });
}

export function readOptionsOf(flags: ReadFlags): ReadOptions {
  return ReadOptions.create({
    strength: strengthOf(flags),
    minContext: parseContext(flags.minContext, '--min-context') ?? new Uint8Array(),
    fallback: (flags.fallback?.split(',') ?? []).map((name) =>
      levelOf(name.trim(), READ_LEVEL_NAMES, '--fallback'),
    ),
    onConflict:
      flags.onConflict === 'latest'
        ? ConflictMode.CONFLICT_MODE_PICK_LATEST
        : flags.onConflict === 'fail'
          ? ConflictMode.CONFLICT_MODE_FAIL
          : ConflictMode.CONFLICT_MODE_UNSPECIFIED,
  });
}

/** Generates a request ID if none is given, so that a retried write is applied only once. */
export function writeOptionsOf(flags: WriteFlags): WriteOptions {
  return WriteOptions.create({
    strength: strengthOf(flags),
    durability: durabilities[flags.durability ?? ''] ?? Durability.DURABILITY_UNSPECIFIED,
    handoff: handoffs[flags.handoff ?? ''] ?? Handoff.HANDOFF_UNSPECIFIED,
    requestId: flags.requestId === undefined ? randomBytes(16) : parseRequestId(flags.requestId),
  });
}

/** Returns the write's causal context (`--context`) or its blind write mode (`--blind`). */
export function causalityOf(flags: {
  readonly context?: string;
  readonly blind?: string;
}): { $case: 'context'; value: Uint8Array } | { $case: 'blind'; value: BlindWrite } | undefined {
  const context = parseContext(flags.context, '--context');
  if (context !== undefined) return { $case: 'context', value: context };
  const blind = blindWrites[flags.blind ?? ''];
  return blind === undefined ? undefined : { $case: 'blind', value: blind };
}

/** Rejects an empty context, which is probably an unset shell variable. The server would treat it as a blind write. */
export function parseContext(text: string | undefined, flag: string): Uint8Array | undefined {
  if (text === undefined) return undefined;
  const context = parseBase64(text, flag);
  if (context.length === 0) {
    throw new UsageError(`${flag} is empty: pass a context from get, put or delete, or omit the option`);
  }
  return context;
}

/** Formats the request ID as hex, which `--request-id` accepts. */
export function requestIdText(options: WriteOptions): string {
  return Buffer.from(options.requestId).toString('hex');
}

/** Creates a repeatable option. The help shows `whenEmpty` as its default. */
export function repeatableOption(name: string, description: string, whenEmpty = 'none'): Option {
  return new Option(name, description).argParser(collect).default([], whenEmpty);
}

/** Collects the values of a repeatable option. */
export function collect(value: string, before: readonly string[]): readonly string[] {
  return [...before, value];
}

function parseNatural(text: string): number {
  return text === '0' ? 0 : parseCount(text);
}

/** Parses a positive integer. */
export function parseCount(text: string): number {
  const count = Number(text);
  if (!/^\d+$/.test(text) || !Number.isSafeInteger(count) || count < 1) {
    throw new InvalidArgumentError(
      `It must be a whole number ${count > 1 && /^\d+$/.test(text) ? `from 1 to ${Number.MAX_SAFE_INTEGER}` : 'of at least 1'}.`,
    );
  }
  return count;
}

export function strengthOf(flags: StrengthFlags): ReadOptions['strength'] {
  // The count must fit in a uint32. The node then validates it against the bucket's replication factor.
  if (flags.replicas !== undefined && flags.replicas >= 2 ** 32)
    throw new UsageError(`--replicas is ${flags.replicas}, but must be from 1 to the replication factor`);
  if (flags.replicas !== undefined) return { $case: 'replicas', value: flags.replicas };
  if (flags.level === undefined) return undefined;
  return { $case: 'consistency', value: levelOf(flags.level, LEVEL_NAMES, '--level') };
}

export function levelOf(name: string, allowed: readonly string[], flag: string): ConsistencyLevel {
  if (!allowed.includes(name)) throw new UsageError(`${flag} "${name}" must be one of ${allowed.join(', ')}`);
  const constant = `CONSISTENCY_LEVEL_${name.replace('-', '_').toUpperCase()}`;
  return ConsistencyLevel[constant as keyof typeof ConsistencyLevel];
}

function parseRequestId(text: string): Uint8Array {
  const hex = text.replaceAll('-', '');
  if (!/^[0-9a-fA-F]{32}$/.test(hex)) throw new UsageError('--request-id must be 32 hex digits or a UUID');
  return Buffer.from(hex, 'hex');
}
