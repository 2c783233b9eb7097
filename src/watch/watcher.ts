/** A client that watches: what it asks for, what it is sent, and what the node needs for that. */

import type { NodeId } from '../core/identity.ts';
import type { ResumePoint } from '../core/watch/resume-point.ts';
import type { WatchedKeys } from '../core/watch/watched-keys.ts';
import type { Env } from '../env/env.ts';
import type { FollowChanges, FollowedChanges, RangeEntry } from '../gen/kindred/peer/v1/peer.ts';
import type { WatchedLayout } from './followed-share.ts';

/** What is sent to a client in one message. */
export interface WatchMessage {
  readonly entries: readonly RangeEntry[];
  /** The entries are a listing of what exists. Deleted keys among them are no news. */
  readonly isListed: boolean;
  /** See `KeyChange.replayed`. */
  readonly isReplayed: boolean;
  /** Changes before this message may be missing. */
  readonly isGap: boolean;
  /** See `WatchResponse.synced`. */
  readonly isSynced: boolean;
  /** Everything that any home held at this time has been sent, in microseconds since 1970. 0: not known. */
  readonly knownUntil: number;
  /** Where to continue after this message. */
  readonly point: ResumePoint;
}

/** The client. */
export interface Watcher {
  /** Aborted when the client is gone. */
  readonly signal: AbortSignal;
  /** Resolves when there is room for the next message. Rejects when nothing more can be sent. */
  tell(message: WatchMessage): Promise<void>;
}

/** What a home has answered. */
export type ReplicaResponse =
  | { readonly kind: 'answer'; readonly value: FollowedChanges }
  /** There was no usable answer. The home may be asked again. */
  | { readonly kind: 'unanswered' }
  /** The node runs an earlier release that does not know such questions. */
  | { readonly kind: 'unable' };

export interface WatchDependencies {
  readonly env: Env;
  readonly self: NodeId;
  readonly layout: WatchedLayout;
  readonly isUp: (node: NodeId) => boolean;
  /** Asks a home, which may be this node. Never rejects. */
  readonly ask: (node: NodeId, query: FollowChanges) => Promise<ReplicaResponse>;
  /** Called for each gap. */
  readonly onGap: () => void;
}

export interface WatchRequest {
  readonly keys: WatchedKeys;
  /** Send everything that exists, at the beginning and after each gap. */
  readonly isCurrentWanted: boolean;
  /** `undefined`: from now on. */
  readonly resume: ResumePoint | undefined;
}
