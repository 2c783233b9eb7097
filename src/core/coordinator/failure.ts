/**
 * Why an operation did not get the requested answer. Each failure says what was needed and what was available, and whether a
 * write was certainly not applied. `src/grpc-server/status.ts` translates failures for gRPC; `docs/reference/errors.md` has the table for
 * users.
 */

import type { VersionedRecord } from '../causality/record.ts';
import type { NodeId } from '../identity.ts';
import {
  countIn,
  type InvalidLevel,
  lackingGroup,
  type Requirement,
  type ResponseGroup,
  requirementOf,
  type Strength,
} from './consistency-level.ts';

/** `not-applied`: the write will never become visible. `unknown`: some replica may hold it, and repair may spread it. */
export type WriteOutcome = 'not-a-write' | 'not-applied' | 'unknown';

/**
 * Why one replica did not count. These reasons prove that it did nothing: `not-sent`, `overloaded`, `refused`, `outdated` (the
 * record may be older than deletions that the replica has collected) and `wrong-layout` (it serves by another cluster map). The
 * others do not.
 */
export type ReplicaFailureReason =
  | 'not-sent'
  | 'lost'
  | 'timed-out'
  | 'overloaded'
  | 'storage-failed'
  | 'record-damaged'
  | 'not-synced'
  | 'refused'
  | 'outdated'
  | 'wrong-layout';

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
  /** The request itself is wrong: `field` names the field or limit. */
  | {
      readonly kind: 'invalid';
      readonly reason: InvalidReason;
      readonly field: string;
      readonly problem: string;
    }
  | { readonly kind: 'bucket-unknown'; readonly bucket: string }
  /** Found before anything was sent. */
  | {
      readonly kind: 'not-enough-replicas';
      readonly required: number;
      readonly alive: number;
      /** The cause and the remedy, if a retry cannot help. */
      readonly advice?: string | undefined;
    }
  /** Sent; too few answers, in time (`quorum-timeout`) or at all (`replica-failure`). */
  | {
      readonly kind: 'quorum-timeout' | 'replica-failure';
      readonly outcome: WriteOutcome;
      /** False: the key does not keep the id of this request, so GetWriteOutcome cannot find it. */
      readonly isIdKept?: boolean;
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
  /** The state of the key forbids the operation. `record` is that state, and its context lets the client continue. */
  | {
      readonly kind: 'conflict' | 'key-exists' | 'type-mismatch' | 'too-many-siblings';
      readonly record: VersionedRecord | undefined;
      readonly problem: string;
    }
  /** The bucket holds as much as its quota allows, and the write would make a key larger. */
  | { readonly kind: 'bucket-full'; readonly bucket: string }
  | { readonly kind: 'overloaded'; readonly retryAfterMs: number; readonly problem: string }
  | { readonly kind: 'draining' }
  /** The caller has not proved its identity where that is required. */
  | { readonly kind: 'unauthenticated'; readonly problem: string }
  /** The caller lacks this permission: `write:carts`. */
  | { readonly kind: 'permission-denied'; readonly identity: string; readonly permission: string }
  /**
   * This node's own disk has failed. `unknown` if the write had begun, because what is in the log may be there again after a
   * restart.
   */
  | {
      readonly kind: 'storage-failed' | 'disk-full';
      readonly outcome: WriteOutcome;
      readonly problem: string;
    }
  /** Another node took the lead of a linearizable key while its write was under way. */
  | { readonly kind: 'contention' }
  /** Nobody remembers whether an earlier attempt at this write was applied. This attempt did nothing. */
  | { readonly kind: 'request-forgotten' }
  /** A counter does not know the client that sent the running total. `unknown`: an earlier attempt may have been counted. */
  | { readonly kind: 'writer-expired'; readonly outcome: 'not-applied' | 'unknown' }
  /**
   * A gRPC library repeated a write without a request id by itself. This attempt did nothing, but the first one may have been
   * applied.
   */
  | { readonly kind: 'retried-without-id' }
  /** `node` remembers no operation of this id. */
  | { readonly kind: 'operation-unknown'; readonly node: NodeId }
  /** One of its kind runs already: `problem` says which. */
  | { readonly kind: 'operation-running'; readonly problem: string }
  /**
   * The members cannot change in this way. `request`: never. `state`: not now. `unreachable`: too few members answered, so the
   * requested change may still begin. `problem` also says what to do.
   */
  | {
      readonly kind: 'change-refused';
      readonly cause: 'request' | 'state' | 'unreachable';
      readonly problem: string;
    }
  /** Not every member can store this yet. `problem` names those members, and says what to do. */
  | { readonly kind: 'not-ready'; readonly problem: string }
  /** The client cancelled or its deadline passed before the operation began. */
  | { readonly kind: 'expired'; readonly outcome: WriteOutcome };

/** A failure on its way to the client. */
export class OperationError extends Error {
  override readonly name = 'OperationError';
  readonly failure: Failure;
  constructor(failure: Failure) {
    super(failure.kind);
    this.failure = failure;
  }
}

/** An argument that is not accepted. `field` is its path from the request, in the names of the proto files. */
export function invalid(
  field: string,
  problem: string,
  reason: InvalidReason = 'invalid-request',
): OperationError {
  return new OperationError({ kind: 'invalid', reason, field, problem });
}

/** An argument that is longer than its limit. */
export function tooLarge(field: string, got: number, limit: number, unit = 'bytes'): OperationError {
  return invalid(field, `has ${grouped(got)} ${unit}; the limit is ${grouped(limit)} ${unit}`, 'too-large');
}

/** 1234567 as `1,234,567`, the same on every machine. */
export function grouped(value: number): string {
  return String(value).replace(/\B(?=(\d{3})+$)/g, ',');
}

/** Why nothing need be sent. `undefined`: enough nodes are up. */
export function tooFewUp(
  groups: readonly ResponseGroup[],
  isUp: (node: NodeId) => boolean,
): OperationError | undefined {
  const lacking = lackingGroup(groups, isUp);
  if (lacking === undefined) return undefined;
  const alive = countIn(lacking, isUp);
  return new OperationError({ kind: 'not-enough-replicas', required: lacking.responses, alive });
}

type UnmetLevel = Omit<Extract<Failure, { readonly kind: 'quorum-timeout' | 'replica-failure' }>, 'kind'>;

/** It was sent, and too few nodes have answered well. */
export function unmetLevel(responses: UnmetLevel): OperationError {
  const timedOut = responses.failures.some(({ reason }) => reason === 'timed-out');
  return new OperationError({ kind: timedOut ? 'quorum-timeout' : 'replica-failure', ...responses });
}

/** Like `requirementOf`, but throws OperationError for a level that is not valid. `field` names where the level came from. */
export function requireLevel(
  strength: Strength,
  owners: readonly (readonly NodeId[])[],
  operation: 'read' | 'write',
  field = 'options.consistency',
): Exclude<Requirement, InvalidLevel> {
  const requirement = requirementOf(strength, owners, operation);
  if (requirement.kind === 'invalid') throw invalid(field, requirement.problem);
  return requirement;
}
