import type { NodeContext } from '../context/node-context.ts';
import type { Strength } from '../core/consistency-level.ts';
import type { NodeId } from '../core/identity.ts';
import type { FollowChanges, FollowedChanges, RangeEntry } from '../gen/kindred/peer/v1/peer.ts';
import type { ResumePoint } from './core/resume-point.ts';
import type { WatchedKeys } from './core/watched-keys.ts';
import type { WatchedLayout } from './followed-share.ts';
import type { Transfer } from './watch-memory.ts';

export interface WatchMessage {
  readonly entries: readonly RangeEntry[];
  /** True if the entries come from a listing of existing records. In that case, tombstones are not reported as changes. */
  readonly isListed: boolean;
  /** True for the first message after the watch has chosen its replicas. It has no entries. */
  readonly isFirst: boolean;
  /** See `KeyChange.replayed`. */
  readonly isReplayed: boolean;
  /** True if the watch may have missed changes before this message. */
  readonly isGap: boolean;
  /** See `WatchResponse.synced`. */
  readonly isSynced: boolean;
  /** A time in Unix microseconds, or 0 if unknown. The client has been sent everything that any replica held at that time. */
  readonly knownUntil: number;
  readonly point: ResumePoint;
}

export interface Watcher {
  /** Aborted when the watch ends. A watcher may create it on first use, so don't read it on the usual paths. */
  readonly signal: AbortSignal;
  /** The same object for all watchers on one connection. */
  readonly connection?: object | undefined;
  isOpen(): boolean;
  /** Ends the watch with an error. The watcher must close and stop its `WatchRun`. */
  fail(error: unknown): void;
  /** Resolves when there is room for the next message. Rejects when nothing more can be sent. */
  notify(message: WatchMessage): Promise<void>;
  /** Reads and sends a batch within the node's memory for watches. See `WatchMemory`. */
  transfer(transfer: Transfer<FollowedChanges>): Promise<void>;
}

export type ReplicaResponse =
  | { readonly kind: 'answer'; readonly value: FollowedChanges }
  /** There was no usable response. The request can be retried. */
  | { readonly kind: 'unanswered' }
  /** The node's store started empty, and serves no reads of the bucket yet. */
  | { readonly kind: 'syncing' }
  /** The node rejected the request as invalid, for example because it doesn't know the bucket yet. */
  | { readonly kind: 'unable' };

export interface WatchDependencies extends Pick<NodeContext, 'self' | 'env'> {
  readonly layout: WatchedLayout;
  readonly isUp: (node: NodeId) => boolean;
  /** Returns true if a node, which may be this one, is up but has been frozen or unable to write for a while. */
  readonly isHung?: (node: NodeId) => boolean;
  /** Calls a replica, which may be this node. Never rejects. */
  readonly ask: (node: NodeId, query: FollowChanges) => Promise<ReplicaResponse>;
  readonly onGap: () => void;
}

export interface WatchRequest {
  readonly keys: WatchedKeys;
  /** True to send all existing keys at the start and after each gap. */
  readonly isCurrentWanted: boolean;
  /** The quorum level that `isSynced` refers to. Defaults to QUORUM. */
  readonly strength?: Strength | undefined;
  /** The point to resume from, or `undefined` to start a new watch. */
  readonly resume: ResumePoint | undefined;
}
