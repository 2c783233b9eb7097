/** Converts server responses to the result types of the public API. */

import { Context } from './context.ts';
import { ownError } from './error.ts';
import type { Timestamp } from './gen/google/protobuf/timestamp.ts';
import {
  type DeleteResponse,
  type GetResponse,
  GetResponse_State,
  type GetWriteOutcomeResponse,
  GetWriteOutcomeResponse_Outcome,
  type PutResponse,
  type TouchResponse,
} from './gen/kindred/v1/kv.ts';
import {
  type MergedValue,
  type Dot as WireDot,
  ConsistencyLevel as WireLevel,
  ReadReport as WireReadReport,
  type Value as WireValue,
  type Version as WireVersion,
  type WriteReport as WireWriteReport,
} from './gen/kindred/v1/types.ts';
import type { ConsistencyLevel } from './options.ts';
import { Value } from './value.ts';
import type { Dot, ValueVersion, Version } from './version.ts';

/** Details of how a read was served. */
export interface ReadReport {
  /** The consistency level that was met. Undefined if the request specified a number of replicas. */
  readonly achieved: ConsistencyLevel | undefined;
  readonly replicasAsked: number;
  readonly replicasAnswered: number;
  /** The number of replicas that already had the state that the read returned. */
  readonly replicasAgreed: number;
  readonly repairStarted: boolean;
  /** The ID of the node that coordinated the read. */
  readonly coordinator: string;
  /** The cluster map version. */
  readonly topologyEpoch: number;
  /** The region that local levels referred to. Undefined if the cluster has no regions or the bucket is linearizable. */
  readonly region?: string | undefined;
}

/** The progress of a write at the time of the response. Replication to the remaining replicas continues afterward. */
export interface WriteReport {
  /** The consistency level that was met. Undefined if the request specified a number of replicas. */
  readonly achieved: ConsistencyLevel | undefined;
  /** The number of replicas that had acknowledged the write. */
  readonly acked: number;
  /** The number of hints stored for unavailable replicas. */
  readonly hinted: number;
  /** How many of the replicas counted in `acked` had fsynced the write before acknowledging it. */
  readonly synced: number;
  /** True if the server recognized the request ID and returned the result of the earlier write. */
  readonly replayed: boolean;
  /** The ID of the node that coordinated the write. */
  readonly coordinator: string;
  /** The cluster map version. */
  readonly topologyEpoch: number;
  /** The region that local levels referred to. Undefined if the cluster has no regions or the bucket is linearizable. */
  readonly region?: string | undefined;
}

interface ReadResult {
  /** A context that covers every stored version, including deletions. */
  readonly context: Context;
  readonly report: ReadReport;
  /** Identifies this state of the key, and increases with every write. Undefined unless the bucket is linearizable. */
  readonly revision?: number | undefined;
}

/** The key has exactly one value. */
export interface Found extends ReadResult {
  readonly state: 'found';
  readonly value: Value;
  /** The value with its dot, vector clock and timestamps. */
  readonly version: ValueVersion;
}

/** The key has siblings, and at least one is a value. Merge them, and put the result with `context`. */
export interface Conflict extends ReadResult {
  readonly state: 'conflict';
  /** Sorted by dot. */
  readonly versions: readonly Version[];
}

/** The key was never written, was deleted or has expired. Pass the context to the next write to supersede the deletion. */
export interface Absent extends ReadResult {
  readonly state: 'absent';
}

/** The result of a read. */
export type GetResult = Found | Conflict | Absent;

/** The state of a key that holds a CRDT, such as a counter or a set. */
export interface Merged {
  readonly state: 'merged';
  /** The raw value, for example `merged.count`. See `kindred-db-client/stubs/types` for its fields. */
  readonly merged: MergedValue;
  readonly context: Context;
}

type WithoutReport<Result> = Result extends unknown ? Omit<Result, 'report'> : never;

/** The state of a key: either a `get` result without the `report` field, or a CRDT. */
export type KeyState = WithoutReport<GetResult> | Merged;

export function keyStateOf(response: GetResponse): KeyState {
  for (const { body } of response.versions) {
    if (body?.$case === 'merged')
      return { state: 'merged', merged: body.value, context: Context.fromBytes(response.context) };
  }
  const { report: _, ...state } = getResultOf({ ...response, report: WireReadReport.create() });
  return state as KeyState;
}

/** Returns the versions of a plain value, including the deletions among its siblings. */
export function versionsOf(read: KeyState): readonly Version[] {
  return read.state === 'conflict' ? read.versions : read.state === 'found' ? [read.version] : [];
}

/** The result of a successful put or delete. */
export interface WriteResult {
  /** A context that covers this write and the versions that it superseded. */
  readonly context: Context;
  /** The identifier of the version that this write created. */
  readonly dot: Dot;
  /**
   * The number of versions on the coordinating replica right after the write, including deletions, or 0 if unknown. A number above
   * 1 means that there were concurrent writes, so read the key and resolve its siblings.
   */
  readonly versionsHeld: number;
  readonly report: WriteReport;
  /** The key's revision after this write. Undefined unless the bucket is linearizable. */
  readonly revision?: number | undefined;
  /** The state that the write replaced. It is present if you passed `returnPrevious`. */
  readonly previous?: KeyState | undefined;
  /** Whether a deleted key had a value. Without `returnPrevious`, it is undefined if the node didn't read the key. */
  readonly existed?: boolean | undefined;
}

/** The result of a touch. */
export interface TouchResult {
  /** False if the key was absent, in which case nothing was written. */
  readonly applied: boolean;
  readonly context: Context;
  /** Undefined if the touch wasn't applied. */
  readonly report: WriteReport | undefined;
  /** The key's state after the touch. It is present if you passed `returnValue`. */
  readonly current?: KeyState | undefined;
}

/** The status of an earlier write. A write that is `not-seen` may still be in flight, or may have been superseded. */
export type WriteOutcomeResult =
  | { readonly state: 'applied'; readonly dot: Dot; readonly context: Context }
  | { readonly state: 'not-seen'; readonly context: Context };

export function getResultOf(response: GetResponse): GetResult {
  const common = {
    context: Context.fromBytes(response.context),
    report: readReportOf(response.report),
    revision: response.revision,
  };
  if (response.versions.some(({ body }) => body?.$case === 'merged')) {
    throw new TypeMismatch(
      'the key holds a CRDT: read it with counter, set or another data type method',
      response.context,
    );
  }
  const versions = response.versions.map(versionOf);
  switch (response.state) {
    case GetResponse_State.STATE_ABSENT:
      return { state: 'absent', ...common };
    case GetResponse_State.STATE_CONFLICT:
      return { state: 'conflict', versions, ...common };
    case GetResponse_State.STATE_FOUND: {
      const version = versions[0];
      if (version?.kind === 'value') return { state: 'found', value: version.value, version, ...common };
      break;
    }
    default:
  }
  throw new MalformedResponse(`state ${response.state} with ${versions.length} versions`);
}

/** The state of a key that holds a CRDT. */
export interface StoredCrdt {
  readonly value: MergedValue;
  readonly expireTime: Date | undefined;
}

/** Returns `undefined` if the key is absent. Throws TypeMismatch for a plain value. */
export function storedCrdtOf({ versions, state, context }: GetResponse): StoredCrdt | undefined {
  const [version] = versions;
  if (version?.body?.$case === 'merged' && versions.length === 1)
    return { value: version.body.value, expireTime: expireTimeOf(version) };
  if (state === GetResponse_State.STATE_ABSENT) return undefined;
  throw new TypeMismatch('the key holds a plain value: read it with get', context);
}

export function writeResultOf(response: PutResponse | DeleteResponse): WriteResult {
  return {
    context: Context.fromBytes(response.context),
    dot: dotOf(response.dot),
    versionsHeld: response.versionsHeld,
    report: writeReportOf(response.report),
    revision: response.revision,
    ...(response.previous && { previous: keyStateOf(response.previous) }),
    ...('existed' in response && response.existed !== undefined && { existed: response.existed }),
  };
}

/** Returns the result of a write. Throws KindredError if it lacks the state that the options ask for. */
export function withRequestedState<Result extends WriteResult | TouchResult>(
  result: Result,
  options: { readonly returnPrevious?: boolean | undefined; readonly returnValue?: boolean | undefined },
): Result {
  if (!(options.returnPrevious || options.returnValue) || 'previous' in result || 'current' in result)
    return result;
  const isApplied = !('applied' in result) || result.applied;
  throw ownError(
    'UNIMPLEMENTED',
    `the write was ${isApplied ? '' : 'not '}applied, but the node did not return the key's state; upgrade all nodes to 0.9.0 or later`,
    isApplied ? 'APPLIED' : 'NOT_APPLIED',
  );
}

export function touchResultOf(response: TouchResponse): TouchResult {
  const { applied, report, current } = response;
  return {
    applied,
    context: Context.fromBytes(response.context),
    report: report === undefined ? undefined : writeReportOf(report),
    ...(current && { current: keyStateOf(current) }),
  };
}

export function writeOutcomeResultOf(response: GetWriteOutcomeResponse): WriteOutcomeResult {
  const context = Context.fromBytes(response.context);
  if (response.outcome === GetWriteOutcomeResponse_Outcome.OUTCOME_APPLIED) {
    return { state: 'applied', dot: dotOf(response.dot), context };
  }
  return { state: 'not-seen', context };
}

/** The call expected a CRDT and the key holds a plain value, or vice versa. */
export class TypeMismatch extends Error {
  override readonly name = 'TypeMismatch';
  /** The context of the stored value. */
  readonly context: Uint8Array;

  constructor(message: string, context: Uint8Array) {
    super(message);
    this.context = context;
  }
}

/** The server's response violates the API contract. */
export class MalformedResponse extends Error {
  override readonly name = 'MalformedResponse';
}

function versionOf(version: WireVersion): Version {
  const writtenAtMicros = version.writtenAt === undefined ? 0 : microsOf(version.writtenAt);
  const written = {
    dot: dotOf(version.dot),
    clock: version.clock?.entries ?? [],
    writtenAt: new Date(writtenAtMicros / 1000),
    writtenAtMicros,
    expireTime: expireTimeOf(version),
  };
  return version.body?.$case === 'value'
    ? { kind: 'value', value: storedValue(version.body.value), ...written }
    : { kind: 'deleted', ...written };
}

function expireTimeOf({ expireTime }: WireVersion): Date | undefined {
  return expireTime && dateOf(expireTime);
}

export function dateOf(time: Timestamp | undefined): Date {
  return new Date(time === undefined ? 0 : microsOf(time) / 1000);
}

export function storedValue({ data, contentType, metadata }: WireValue): Value {
  // The decoder returns Buffers, whose methods differ subtly from Uint8Array's. Expose a plain view of the same memory.
  return new Value(new Uint8Array(data.buffer, data.byteOffset, data.byteLength), { contentType, metadata });
}

function dotOf(dot: WireDot | undefined): Dot {
  if (dot === undefined) throw new MalformedResponse('the response has no dot');
  return dot;
}

function microsOf({ seconds, nanos }: Timestamp): number {
  return seconds * 1e6 + Math.floor(nanos / 1000);
}

function readReportOf(report: WireReadReport | undefined): ReadReport {
  if (report === undefined) throw new MalformedResponse('the response has no report');
  const { region, ...rest } = report;
  return { ...rest, achieved: levelNames.get(report.achieved), ...(region !== undefined && { region }) };
}

function writeReportOf(report: WireWriteReport | undefined): WriteReport {
  if (report === undefined) throw new MalformedResponse('the response has no report');
  const { region, ...rest } = report;
  return { ...rest, achieved: levelNames.get(report.achieved), ...(region !== undefined && { region }) };
}

const levelNames: ReadonlyMap<number, ConsistencyLevel> = new Map(
  Object.entries(WireLevel)
    .filter(([, level]) => level > 0)
    .map(([name, level]) => [level, name.slice('CONSISTENCY_LEVEL_'.length) as ConsistencyLevel]),
);
