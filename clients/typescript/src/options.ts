/** Call options and their conversion to protobuf messages. */

import { wireBytes } from './arguments.ts';
import { described } from './check-options.ts';
import { Context } from './context.ts';
import { InvalidArgument } from './error.ts';
import type { Duration } from './gen/google/protobuf/duration.ts';
import type { Timestamp } from './gen/google/protobuf/timestamp.ts';
import type { PutRequest, TouchRequest } from './gen/kindred/v1/kv.ts';
import {
  BlindWrite as WireBlindWrite,
  ConflictMode as WireConflictMode,
  Durability as WireDurability,
  Handoff as WireHandoff,
  type Key as WireKey,
  ConsistencyLevel as WireLevel,
  type ReadOptions as WireReadOptions,
  type WriteOptions as WireWriteOptions,
} from './gen/kindred/v1/types.ts';
import { placeOf } from './group.ts';

/** A key of 1 to 1,024 bytes. Strings are encoded as UTF-8. */
export type Key = string | Uint8Array;

/** How many of a key's N replicas must respond. See docs/concepts/consistency.md. */
export type ConsistencyLevel =
  | 'ANY'
  | 'ONE'
  | 'TWO'
  | 'THREE'
  | 'QUORUM'
  | 'ALL'
  | 'LOCAL_ONE'
  | 'LOCAL_QUORUM'
  | 'EACH_QUORUM'
  | 'LINEARIZABLE';

/** How a read handles siblings: return them all, return the latest, or fail with CONFLICT. */
export type ConflictMode = 'RETURN_ALL' | 'PICK_LATEST' | 'FAIL';

/** How a write without a context treats existing versions: supersede them, add a sibling, or fail. */
export type BlindWrite = 'OVERWRITE' | 'ADD_SIBLING' | 'REJECT';

/** Whether acknowledgments from fallback nodes count toward the consistency level. */
export type Handoff = 'STRICT' | 'SLOPPY';

/** How durable a write must be before a replica's acknowledgment counts toward the consistency level. */
export type Durability = 'BUFFERED' | 'SYNC_ONE' | 'SYNC_QUORUM';

/** Options that every call accepts. */
export interface CallOptions {
  /** Cancels the operation. A write that was in flight has the outcome UNKNOWN. */
  readonly signal?: AbortSignal | undefined;
  /** The timeout in milliseconds, including retries. Default: the client's setting. */
  readonly timeoutMs?: number | undefined;
  /** The maximum number of attempts. Default: the client's setting. */
  readonly attempts?: number | undefined;
}

/** Options for reads. Omitted options use the bucket's settings. */
export interface ReadOptions {
  /** The consistency level. Mutually exclusive with `replicas`. */
  readonly consistency?: ConsistencyLevel | undefined;
  /** The number of replicas that must respond, from 1 to N. */
  readonly replicas?: number | undefined;
  /** The result must include every write that this context covers. Otherwise, the read fails with CONTEXT_NOT_REACHED. */
  readonly minContext?: Context | undefined;
  readonly onConflict?: ConflictMode | undefined;
  /** Returns each value without its `data` bytes. */
  readonly omitData?: boolean | undefined;
  /**
   * Weaker consistency levels to try, in order, if the requested level can't be met. `report.achieved` holds the level that was
   * met.
   */
  readonly fallback?: readonly ConsistencyLevel[] | undefined;
}

/** Options for writes. Omitted options use the bucket's settings. */
export interface WriteOptions {
  /** The consistency level. Mutually exclusive with `replicas`. */
  readonly consistency?: ConsistencyLevel | undefined;
  /** The number of replicas that must acknowledge the write, from 1 to N. */
  readonly replicas?: number | undefined;
  readonly handoff?: Handoff | undefined;
  readonly durability?: Durability | undefined;
  /**
   * 16 random bytes that identify the write, so that it is applied once even if it is retried. To retry a write whose outcome is
   * unknown, pass `KindredError.requestId`. An earlier call may have used the ID, so a failure has the outcome UNKNOWN unless it is
   * final for every attempt, as an invalid argument is. Default: a new ID for each call.
   */
  readonly requestId?: Uint8Array | undefined;
}

/** Selects the versions that a write supersedes. Set `context` or `blind`, but not both. Default: the bucket's setting. */
export interface Causality {
  /** The context from an earlier result for this key. */
  readonly context?: Context | undefined;
  readonly blind?: BlindWrite | undefined;
}

/** When a value expires. Set at most one field. Default: the bucket's setting. */
export interface Expiry {
  /** The TTL in milliseconds, counted from the write. */
  readonly ttlMs?: number | undefined;
  readonly expireTime?: Date | undefined;
  /** Keeps the expiration time of the value that the write supersedes. */
  readonly keepExpiry?: boolean | undefined;
}

export interface GetOptions extends ReadOptions, CallOptions {}

export interface PutOptions extends Causality, Expiry, WriteOptions, CallOptions {
  /** Returns the state that the write replaces, in `previous`. This requires permission to read the key. */
  readonly returnPrevious?: boolean | undefined;
}

export interface DeleteOptions
  extends Causality,
    WriteOptions,
    CallOptions,
    Pick<PutOptions, 'returnPrevious'> {
  /** Also erases the key's history, for example because a secret was stored by mistake. */
  readonly purge?: boolean | undefined;
}

/** Options for a touch. Set exactly one of `ttlMs`, `expireTime` and `never`. */
export interface TouchOptions extends WriteOptions, CallOptions {
  /** Touches only the versions that this context covers. */
  readonly context?: Context | undefined;
  /** The new TTL in milliseconds, counted from now. */
  readonly ttlMs?: number | undefined;
  readonly expireTime?: Date | undefined;
  /** Removes the key's expiration time. */
  readonly never?: boolean | undefined;
  /** Returns the key's state, in `current`. This requires permission to read the key. */
  readonly returnValue?: boolean | undefined;
}

/** Options that apply to every item of a batch read. `minContext` is excluded because a context belongs to a single key. */
export interface BatchGetOptions extends Omit<ReadOptions, 'minContext'>, CallOptions {}
/** Defaults for the items of a batch write. Each item gets its own request ID, derived from `requestId` if that is set. */
export interface BatchWriteOptions extends WriteOptions, CallOptions {}

export function keyBytes(key: Key, field = 'key.key'): Uint8Array {
  if (typeof key === 'string' || key instanceof Uint8Array) return wireBytes(field, key);
  const hint =
    key === undefined && field === 'key.key'
      ? "; the client's methods take the bucket first, as in client.get('default', 'ann')"
      : '';
  throw new InvalidArgument(field, `must be a string or a Uint8Array, but got ${described(key)}${hint}`);
}

/** `name` is a bucket or `bucket/group`. */
export function wireKey(name: string, key: Key): WireKey {
  const { bucket, group } = placeOf(name);
  const bytes = keyBytes(key);
  return group === undefined ? { bucket, key: bytes } : { bucket, key: noBytes, group, groupKey: bytes };
}

export function wireLevel(field: string, level: ConsistencyLevel): WireLevel {
  return enumValue(field, WireLevel, 'CONSISTENCY_LEVEL_', level);
}

export function wireReadOptions(options: ReadOptions): WireReadOptions {
  return {
    strength: wireStrength(options),
    minContext: wireContext(options.minContext),
    onConflict: enumValue('options.on_conflict', WireConflictMode, 'CONFLICT_MODE_', options.onConflict),
    omitData: options.omitData ?? false,
    fallback: (options.fallback ?? []).map((level) => wireLevel('options.fallback', level)),
  };
}

export function wireWriteOptions(options: WriteOptions, requestId: Uint8Array): WireWriteOptions {
  return {
    strength: wireStrength(options),
    handoff: enumValue('options.handoff', WireHandoff, 'HANDOFF_', options.handoff),
    durability: enumValue('options.durability', WireDurability, 'DURABILITY_', options.durability),
    requestId,
    // A request with a caller-supplied ID may have been sent before. An explicit false spares the server the search for an earlier attempt.
    retry: options.requestId !== undefined,
  };
}

/** Also accepts the text form, because a context that went through JSON arrives as a string that is typed as `any`. */
export function wireContext(context: Context | string | undefined): Uint8Array {
  return (typeof context === 'string' ? Context.parse(context) : context)?.bytes ?? noBytes;
}

export function wireCausality(options: Causality): PutRequest['causality'] {
  const { context, blind } = options;
  if (context !== undefined && blind !== undefined) {
    throw new InvalidArgument('causality', 'set a context or a blind mode, not both');
  }
  if (context !== undefined) return { $case: 'context', value: wireContext(context) };
  if (blind !== undefined)
    return { $case: 'blind', value: enumValue('blind', WireBlindWrite, 'BLIND_WRITE_', blind) };
  return undefined;
}

/** The key of an option that only updates pass to a put. It sets `PutRequest.inherits_expiry`. */
export const inheritsExpiry: unique symbol = Symbol('inheritsExpiry');
/** With `without-default-ttl`, a bucket that has a default TTL restarts it instead. */
export type InheritsExpiry = 'always' | 'without-default-ttl';

export function wireExpiry(options: Expiry): PutRequest['expiry'] {
  const { ttlMs, expireTime, keepExpiry = false } = options;
  if (countDefined(ttlMs, expireTime) + Number(keepExpiry) > 1) {
    throw new InvalidArgument('expiry', 'set at most one of ttlMs, expireTime and keepExpiry');
  }
  if (ttlMs !== undefined) return { $case: 'ttl', value: wireDuration('ttl', ttlMs) };
  if (expireTime !== undefined)
    return { $case: 'expireTime', value: wireTimestamp('expire_time', expireTime) };
  return keepExpiry ? { $case: 'keepExpiry', value: true } : undefined;
}

export function wireTouchExpiry(options: TouchOptions): TouchRequest['expiry'] {
  const { ttlMs, expireTime, never = false } = options;
  if (countDefined(ttlMs, expireTime) + Number(never) !== 1) {
    throw new InvalidArgument('expiry', 'set exactly one of ttlMs, expireTime and never');
  }
  if (ttlMs !== undefined) return { $case: 'ttl', value: wireDuration('ttl', ttlMs) };
  if (expireTime !== undefined)
    return { $case: 'expireTime', value: wireTimestamp('expire_time', expireTime) };
  return { $case: 'never', value: true };
}

const noBytes = new Uint8Array(0);

function wireStrength(options: {
  readonly consistency?: ConsistencyLevel | undefined;
  readonly replicas?: number | undefined;
}): WireReadOptions['strength'] {
  const { consistency, replicas } = options;
  if (consistency !== undefined && replicas !== undefined) {
    throw new InvalidArgument('options.strength', 'set consistency or replicas, not both');
  }
  if (consistency !== undefined)
    return { $case: 'consistency', value: wireLevel('options.consistency', consistency) };
  if (replicas === undefined) return undefined;
  // Validate the number here, because the encoder would silently coerce an invalid one.
  if (!Number.isInteger(replicas) || replicas < 0 || replicas > 0xff_ff_ff_ff) {
    throw new InvalidArgument('options.replicas', `invalid number of replicas: ${replicas}`);
  }
  return { $case: 'replicas', value: replicas };
}

/** Converts milliseconds, which may be fractional, to a Duration. */
export function wireDuration(field: string, milliseconds: number): Duration {
  if (!Number.isFinite(milliseconds))
    throw new InvalidArgument(field, `invalid duration: ${milliseconds} ms`);
  const seconds = Math.trunc(milliseconds / 1000);
  return { seconds, nanos: Math.trunc((milliseconds - seconds * 1000) * 1e6) };
}

export function wireTimestamp(field: string, time: Date): Timestamp {
  const milliseconds = time.getTime();
  if (Number.isNaN(milliseconds)) throw new InvalidArgument(field, 'the date is invalid');
  const seconds = Math.floor(milliseconds / 1000);
  return { seconds, nanos: (milliseconds - seconds * 1000) * 1e6 };
}

/** Looks up an enum value by name. Throws for an unknown name, which would otherwise be sent as 0 and treated as the default. */
export function enumValue<Table extends Readonly<Record<string, number>>>(
  field: string,
  table: Table,
  prefix: string,
  name = 'UNSPECIFIED',
): Table[keyof Table] {
  const value = table[prefix + name];
  if (value !== undefined) return value as Table[keyof Table];
  const names = Object.keys(table)
    .filter((known) => (table[known] ?? 0) > 0)
    .map((known) => known.slice(prefix.length));
  const similar = names.find((known) => known === name.toUpperCase().replaceAll('-', '_'));
  const advice = similar === undefined ? `use one of ${names.join(', ')}` : `did you mean '${similar}'?`;
  throw new InvalidArgument(field, `unknown value '${name}'; ${advice}`);
}

/** Returns the name of an enum value without its prefix, or undefined if the value is unspecified or unknown. */
export function enumName<Name extends string>(
  table: Readonly<Record<string, number>>,
  prefix: string,
  value: number,
): Name | undefined {
  const name = value > 0 ? Object.keys(table).find((known) => table[known] === value) : undefined;
  return name?.slice(prefix.length) as Name | undefined;
}

function countDefined(...values: readonly unknown[]): number {
  return values.filter((value) => value !== undefined).length;
}
