/**
 * The ways in which an operation can fail. Each failure reports what was required, what was available, and whether a write may have
 * been applied. `src/grpc-server/status.ts` maps failures to gRPC, and `docs/reference/errors.md` documents them.
 */

import type { VersionedRecord } from './causality/record.ts';
import {
  countIn,
  type Demand,
  type InvalidLevel,
  inRegion,
  lackingGroup,
  type RegionOf,
  type Requirement,
  type ResponseGroup,
  requirementOf,
  type Strength,
} from './consistency-level.ts';
import type { NodeId } from './identity.ts';

/** A `not-applied` write will never become visible. An `unknown` write may be on a replica, and repair may spread it. */
export type WriteOutcome = 'not-a-write' | 'not-applied' | 'unknown';

/**
 * These reasons prove that the replica did nothing: `not-sent`, `overloaded`, `rejected`, `outdated` (the
 * record may predate garbage-collected tombstones) and `wrong-layout` (the replica has a different cluster
 * map). After any other failure, assume that the replica may have executed the request.
 */
export type ReplicaFailureReason =
  | 'not-sent'
  | 'lost'
  | 'timed-out'
  | 'overloaded'
  | 'storage-failed'
  | 'disk-full'
  | 'record-corrupt'
  | 'not-synced'
  | 'rejected'
  | 'outdated'
  /** The replica's store started empty and doesn't serve reads of this bucket yet. */
  | 'syncing'
  | 'wrong-layout';

/** Returns the released name of a reason, which spans and `InspectKey` report. */
export function reportedReason(reason: ReplicaFailureReason): string {
  if (reason === 'record-corrupt') return 'record-damaged';
  return reason === 'rejected' ? 'refused' : reason;
}

export interface ReplicaFailure {
  readonly node: NodeId;
  readonly reason: ReplicaFailureReason;
}

export type InvalidReason =
  | 'invalid-request'
  | 'context-invalid'
  | 'resume-invalid'
  | 'too-large'
  | 'request-id-reused';

export type Failure =
  /** The request is invalid. `field` names the offending field or limit. */
  | {
      readonly kind: 'invalid';
      readonly reason: InvalidReason;
      readonly field: string;
      readonly problem: string;
      readonly remedy?: 'use-linearizable-bucket';
    }
  | { readonly kind: 'bucket-unknown'; readonly bucket: string; readonly endsWatch?: true }
  /** Too few replicas are up. This is detected before any request is sent. */
  | {
      readonly kind: 'not-enough-replicas';
      readonly required: number;
      readonly alive: number;
      /** Set if the counts refer to the replicas in one region. */
      readonly region?: string | undefined;
      /** True if a stream has ended or was rejected, because it needs a quorum at every level. */
      readonly isStream?: boolean;
      /** An explanation of the cause and how to fix it. It replaces the advice to retry or to use a weaker level. */
      readonly advice?: string | undefined;
      /** True if the request would also fail in another region, whatever its level. */
      readonly needsEveryRegion?: boolean;
    }
  /** The request was sent, but the level wasn't met: time ran out (`quorum-timeout`) or replicas failed (`replica-failure`). */
  | {
      readonly kind: 'quorum-timeout' | 'replica-failure';
      readonly outcome: WriteOutcome;
      /** False if the key doesn't store this request's ID, so GetWriteOutcome can't find it. */
      readonly isIdKept?: boolean;
      /** Set if `required` and `answered` refer to the replicas in one region. */
      readonly region?: string | undefined;
      readonly required: number;
      readonly alive: number;
      readonly answered: number;
      readonly failures: readonly ReplicaFailure[];
    }
  | {
      readonly kind: 'context-not-reached';
      readonly required: number;
      readonly alive: number;
      readonly answered: number;
      readonly failures: readonly ReplicaFailure[];
    }
  /** The operation conflicts with the key's current state. The client can resolve this using the context of `record`. */
  | {
      readonly kind: 'conflict' | 'key-exists' | 'type-mismatch' | 'too-many-siblings';
      readonly record: VersionedRecord | undefined;
      readonly problem: string;
      /** Replaces the usual advice for a conflict, which is to merge the versions. */
      readonly advice?: string | undefined;
    }
  /** The bucket has reached its storage quota, and the write would add more data. */
  | { readonly kind: 'bucket-full'; readonly bucket: string }
  /** `advice` replaces the usual advice to use another node. */
  | {
      readonly kind: 'overloaded';
      readonly retryAfterMs: number;
      readonly problem: string;
      readonly advice?: string;
      /** True if a rate quota is the cause. Clients then retry without using up an attempt. */
      readonly isQuota?: boolean;
    }
  | { readonly kind: 'draining' }
  /** The node is empty, and hasn't entered a cluster yet. `problem` includes the remedy. */
  | { readonly kind: 'no-cluster'; readonly problem: string }
  /** The response depends on buckets or permissions that this node may not know yet. */
  | { readonly kind: 'stale-map'; readonly problem: string }
  /** The call names another node as its destination. */
  | { readonly kind: 'misdirected' }
  /** The call names another cluster than the node's own, whose UID is `uid`. */
  | { readonly kind: 'other-cluster'; readonly uid: string }
  /** The client may have abandoned this attempt at a write, so the attempt did nothing. */
  | { readonly kind: 'late' }
  | { readonly kind: 'unauthenticated'; readonly problem: string }
  /** `permission` is the missing permission, such as `write:carts`. */
  | { readonly kind: 'permission-denied'; readonly identity: string; readonly permission: string }
  /** The local disk failed. The outcome is `unknown` if the write had started, because a restart may replay it. */
  | {
      readonly kind: 'storage-failed' | 'disk-full';
      readonly outcome: WriteOutcome;
      readonly problem: string;
    }
  /** The leader of a linearizable key changed while the write was in flight. */
  | { readonly kind: 'contention' }
  /** There is no record of whether an earlier attempt was applied. This attempt did nothing. */
  | { readonly kind: 'request-forgotten' }
  /** An earlier attempt was applied, but the state that it replaced is no longer known. */
  | { readonly kind: 'previous-forgotten' }
  /** A purge has met its level, but a replica may still have the values. */
  | { readonly kind: 'purge-unconfirmed' }
  /** A retried touch found no live value, but an earlier attempt may have succeeded on a replica that didn't respond. */
  | { readonly kind: 'may-be-touched' }
  /** The request depends on the cluster's time, which this node doesn't know. */
  | { readonly kind: 'time-in-doubt' }
  /** The counter doesn't recognize the writer ID. If `outcome` is `unknown`, an earlier attempt may have been counted. */
  | { readonly kind: 'writer-expired'; readonly outcome: 'not-applied' | 'unknown' }
  /** A gRPC library retried a write that has no request ID. The retry did nothing, but the original may have been applied. */
  | { readonly kind: 'retried-without-id' }
  /** `node` has no operation with this ID. */
  | { readonly kind: 'operation-unknown'; readonly node: NodeId }
  /** An operation of the same kind is already running. `problem` identifies it. */
  | { readonly kind: 'operation-running'; readonly problem: string }
  /**
   * A membership change was rejected. `cause` says why: the change is invalid (`request`), it is not possible right now (`state`),
   * or too few members responded (`unreachable`). In the last case the change may still start. `problem` includes the remedy.
   */
  | {
      readonly kind: 'change-rejected';
      readonly cause: 'request' | 'state' | 'unreachable';
      readonly problem: string;
      /** Set if the change may still take effect. */
      readonly mayFollow?: true;
    }
  /** The client canceled, or its deadline passed before the operation started. */
  | { readonly kind: 'expired'; readonly outcome: WriteOutcome };

/** Tells whether a write's caller still wants it. */
export interface StartGate {
  /** Returns the reason why the write must not start. Call it in the same synchronous step that starts the write. */
  obstacle(): Failure | undefined;
  /** Fences off the attempt and returns true if its start deadline has passed. The client can then resend it safely. */
  abandon(): boolean;
}

export class OperationError extends Error {
  override readonly name = 'OperationError';
  readonly failure: Failure;
  constructor(failure: Failure) {
    super(failure.kind);
    this.failure = failure;
  }
}

/** Returns the error for an invalid argument. `field` is its path in the request, using proto field names. */
export function invalid(
  field: string,
  problem: string,
  reason: InvalidReason = 'invalid-request',
): OperationError {
  return new OperationError({ kind: 'invalid', reason, field, problem });
}

/** Prepends the batch item's path to the field that the error names. */
export function prefixed(error: unknown, prefix: string): unknown {
  if (prefix === '' || !(error instanceof OperationError) || error.failure.kind !== 'invalid') return error;
  const { field } = error.failure;
  const full = prefix.endsWith('.') ? prefix + field : field.replace(/^key\b/, prefix);
  return new OperationError({ ...error.failure, field: full });
}

export function tooLarge(field: string, got: number, limit: number, unit = 'bytes'): OperationError {
  return invalid(field, `has ${grouped(got)} ${unit}; the limit is ${grouped(limit)} ${unit}`, 'too-large');
}

/** Returns the error for a request that the previous release would ignore or couldn't read. */
export function notUpgraded(feature: string): OperationError {
  const problem = `${feature} requires every member to run this release; finish the upgrade, start the members that are down, and try again`;
  return new OperationError({ kind: 'change-rejected', cause: 'state', problem });
}

/** Formats 1234567 as `1,234,567`, regardless of locale. */
export function grouped(value: number): string {
  return String(value).replace(/\B(?=(\d{3})+$)/g, ',');
}

/** Returns an error if too few nodes are up to meet the level. */
export function tooFewUp(
  groups: readonly ResponseGroup[],
  isUp: (node: NodeId) => boolean,
): OperationError | undefined {
  const lacking = lackingGroup(groups, isUp);
  if (lacking === undefined) return undefined;
  const alive = countIn(lacking, isUp);
  return notEnoughReplicas(lacking, alive);
}

export function notEnoughReplicas(
  { responses: required, region }: Demand,
  alive: number,
  advice?: string,
): OperationError {
  const failure = {
    kind: 'not-enough-replicas',
    required,
    alive,
    ...(advice !== undefined && { advice }),
  } as const;
  return new OperationError(region === undefined ? failure : { ...failure, region });
}

/** The responses that a group requires and has received. */
export interface Shortfall {
  readonly required: number;
  readonly answered: number;
  readonly region?: string | undefined;
}

export function shortfallOf({ responses: required, region }: Demand, answered: number): Shortfall {
  return region === undefined ? { required, answered } : { required, answered, region };
}

type UnmetLevel = Omit<Extract<Failure, { readonly kind: 'quorum-timeout' | 'replica-failure' }>, 'kind'>;

/** Returns the error for a request that was sent but got too few successful responses. */
export function unmetLevel(responses: UnmetLevel): OperationError {
  const timedOut = responses.failures.some(({ reason }) => reason === 'timed-out');
  return new OperationError({ kind: timedOut ? 'quorum-timeout' : 'replica-failure', ...responses });
}

/** A key's replica sets, as one node sees them. */
export interface ReplicaSets {
  /** The consistency level must be met in each set. */
  readonly owners: readonly (readonly NodeId[])[];
  /** `undefined` if the cluster has no regions. */
  readonly regionOf: RegionOf | undefined;
  /** This node's region. It applies to requests that name no region, such as those that began before the cluster had regions. */
  readonly region: string | undefined;
}

/** Like `requirementOf`, but throws an OperationError that names `field` if the level is invalid. */
export function requireLevel(
  strength: Strength,
  { owners, regionOf, region }: ReplicaSets,
  operation: 'read' | 'write',
  field = 'options.consistency',
): Exclude<Requirement, InvalidLevel> {
  const requirement = requirementOf(
    inRegion(strength, strength.region ?? region),
    owners,
    operation,
    regionOf,
  );
  if (requirement.kind === 'invalid') throw invalid(field, requirement.problem);
  return requirement;
}
