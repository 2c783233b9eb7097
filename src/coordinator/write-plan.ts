/** The plan of a replicated write, and what the write keeps while it runs. */

import type { ClientIntent } from '../core/causality/write-intent.ts';
import { areMajorities, type ResponseGroup } from '../core/consistency-level.ts';
import type { Shortfall } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { WrittenVersion } from '../replica/core/write-outcome.ts';
import type { WriteCore } from './core/write-core.ts';
import type { WriteResult } from './operation.ts';
import type { RelayedWrite } from './relay-sender.ts';
import type { Placed } from './replica-client.ts';

/** Where to send a write, and which acknowledgments it needs. The coordinator makes a new plan if the cluster map changes. */
export interface WritePlan {
  readonly placed: Placed;
  readonly groups: readonly ResponseGroup[];
  /** The candidate fallback nodes for sloppy handoff, in order of preference. */
  readonly fallbacks: readonly NodeId[];
  /** The number of nodes that were available when the write arrived. Used in errors. */
  readonly alive: number;
  /** True if this node may act as a fallback node for the write. */
  readonly mayActAsFallback: boolean;
}

/** See `WriteRules.needsMajority`. */
export function needsMajority({ groups }: WritePlan): boolean {
  return areMajorities(groups) && (groups.length > 1 || groups[0]?.responses !== 1);
}

export function setsExpiry(intent: ClientIntent): boolean {
  return 'expiry' in intent
    ? intent.expiry.kind === 'at'
    : 'expiresAt' in intent && intent.expiresAt !== undefined;
}

export type WriteState =
  /** The local replica is not ready to create the version yet. */
  | 'waiting'
  /** The version is being stored locally and sent to the other replicas. */
  | 'storing'
  /** The version is stored locally or the disk is bypassed, and the write is waiting for the other replicas. */
  | 'counting'
  | 'decided'
  /** The write timed out or moved before the version was stored locally. If the version was created, it is still replicated. */
  | 'overdue';

/** The write must be routed again. Nothing was written. */
export type MisplacedWrite =
  /** The cluster map changed before the write started. */
  | { readonly kind: 'misplaced'; readonly placed: Placed }
  /** The local disk became slow before the write started. */
  | { readonly kind: 'stalled' };

/** The write has met its level, but too few replicas have kept its version. See `restamp.ts`. */
export interface OutrankedWrite {
  readonly kind: 'outranked';
  readonly first: Extract<WriteResult, { readonly kind: 'written' }>;
  readonly shortfall: Shortfall;
}

export type WriteEnd = WriteResult | MisplacedWrite | OutrankedWrite;

export interface LeftHints {
  /** Stores a hint in the background. Without `sync`, the hint survives a process crash but not a power loss. */
  missed(
    target: NodeId,
    key: { readonly recordKey: Uint8Array; readonly bucket: Bucket },
    record: Uint8Array,
    sync: boolean,
  ): void;
  /** Returns the latest known watermark of a node's store, or 0 if none is known. */
  markOf(node: NodeId): number;
}

/** The parts of a version that the response needs. */
export interface MadeVersion extends Pick<WrittenVersion, 'dot' | 'context' | 'bytes' | 'replayed'> {
  /** See `siblingsIncluding`. */
  readonly versionsHeld: number;
  /** See `RecordChange.followsQuorum`. */
  readonly followsQuorum: true | undefined;
  /** See `WriteResult`. A plain put doesn't keep the records, because their many objects add GC pressure. */
  readonly found: (Pick<WrittenVersion, 'record' | 'before'> & { readonly hasRead: boolean }) | undefined;
}

export interface SentVersion {
  readonly core: WriteCore;
  /** The timeout for calls to other nodes. */
  readonly timeoutMs: number;
  readonly remote: RelayedWrite | undefined;
}

/** Returns true if the write involves no other replica, not even in another region. */
export function isOnlyReplica({ groups }: WritePlan, self: NodeId): boolean {
  return groups.every(({ nodes }) => nodes.length === 1 && nodes[0] === self);
}
