/**
 * The other side of a comparison: its calls over the background link, what their results mean, and what they cost. The bytes of
 * each call are charged to the throttle before the next call, so the rate is kept whatever the calls turn out to be.
 */

import { nodeId, type PartitionId } from '../../core/identity.ts';
import type { StoreProcess } from '../../core/membership/store-process.ts';
import type { Throttle } from '../../core/rate-limit/throttle.ts';
import type { ToldStore } from '../../core/repair/complete-history.ts';
import type { ListingPage } from '../../core/repair/listing-difference.ts';
import type { TreeLevel } from '../../core/repair/merkle-tree.ts';
import type { FencedStore } from '../../core/repair/store-fence.ts';
import type { Env } from '../../env/env.ts';
import { Origin, ReplicaError_Kind, type ToldPromise } from '../../gen/kindred/peer/v1/peer.ts';
import {
  type CallBody,
  type CallOutcome,
  callBytes,
  type ReplyBody,
  replyBytes,
} from '../../peer-link/peer-calls.ts';
import type { PeerLink } from '../../peer-link/peer-link.ts';
import type { ComparedScope } from './compared-trees.ts';

/** The source of a peer's answers. `PeerLink` in production. */
export interface ExchangeLink extends Pick<PeerLink, 'peer'> {
  /** `placedBy`: the number of the map under which the question makes sense. A peer with another map refuses it. */
  call(body: CallBody, timeoutMs: number, callback: (outcome: CallOutcome) => void, placedBy?: number): void;
}

/** A call that brought no answer. */
export interface Unanswered {
  readonly kind: 'failed';
  /**
   * `away`: no connection, or no answer in time. `refused`: the peer does not do this. `disk`: its disk failed. `other-map`: this
   * node or the peer has another cluster map than at the beginning of the comparison.
   */
  readonly why: 'away' | 'refused' | 'disk' | 'malformed' | 'other-map';
  readonly message: string;
}

/** What the peer holds for a key. */
export type TheirRecord =
  | { readonly kind: 'found'; readonly record: Uint8Array }
  | { readonly kind: 'absent' }
  | { readonly kind: 'damaged' }
  | Unanswered;

/** What the peer holds for a key, without the record. */
export type TheirDigest =
  | { readonly kind: 'found'; readonly digest: Uint8Array }
  | { readonly kind: 'absent' }
  | { readonly kind: 'damaged' }
  | Unanswered;

/** The result of sending a record to the peer. */
export type TheirMerge =
  | { readonly kind: 'merged'; readonly changed: boolean }
  | { readonly kind: 'damaged' }
  | Unanswered;

/** What the peer has collected in a partition that this node will get: see `TombstoneStore.collected`. */
export interface CollectedThere {
  readonly partition: PartitionId;
  readonly diedMicros: number;
}

/** What this node has to know about forgotten deletions, because it will get partitions from the peer. */
export interface CollectionHistory {
  readonly collected: readonly CollectedThere[];
  readonly fences: readonly FencedStore[];
}

/** A position in the log of changes that the peer keeps while somebody watches: see `TreeHashes`. */
export interface PeerPlace {
  readonly log: number;
  readonly position: number;
}

/** What a comparison has cost so far. */
export interface ExchangeTraffic {
  calls: number;
  /** Upper bounds, too high by a few bytes for each call. */
  bytesSent: number;
  bytesReceived: number;
}

const callTimeoutMs = 10_000;
/** Bringing everything to stable storage may take long on a busy disk. */
const endTimeoutMs = 60_000;
/** How often a busy peer is asked again. After that it is left for the next round. */
const attemptsMax = 5;
const busyPauseMs = 100;

export class ExchangePeer {
  readonly traffic: ExchangeTraffic = { calls: 0, bytesSent: 0, bytesReceived: 0 };
  /** The number of the cluster map at the beginning. Answers that arrive under another map count as unanswered. */
  readonly begunUnder: number;
  readonly #link: ExchangeLink;
  readonly #env: Env;
  readonly #throttle: Throttle;
  readonly #changing: boolean;
  readonly #mapNumber: () => number;
  readonly #owed = { keys: 0, bytes: 0 };
  #place: PeerPlace | undefined;

  constructor(
    link: ExchangeLink,
    env: Env,
    { throttle, scope }: { readonly throttle: Throttle; readonly scope: ComparedScope },
    mapNumber: () => number,
  ) {
    this.#link = link;
    this.#env = env;
    this.#throttle = throttle;
    this.#changing = scope === 'held';
    this.#mapNumber = mapNumber;
    this.begunUnder = mapNumber();
  }

  /** The process that answers now, and its store. Another process may lack what was compared. `undefined`: nobody answers. */
  get process(): StoreProcess | undefined {
    const peer = this.#link.peer;
    if (peer === undefined) return undefined;
    const { replicaId, generation, openedAtMark } = peer;
    return { replicaId, generation, openedAtMark };
  }

  /**
   * The position of the peer's log of changes up to which everything was on its disk before it read the first hash. `undefined`:
   * it keeps no log.
   */
  get place(): PeerPlace | undefined {
    return this.#place;
  }

  /** Why none of the peer's answers counts any more: there is another map. `undefined`: they count. */
  get outdated(): Unanswered | undefined {
    if (this.#mapNumber() === this.begunUnder) return undefined;
    const message = `the cluster map has changed: ${this.begunUnder} is not the newest any more`;
    return { kind: 'failed', why: 'other-map', message };
  }

  async readTree(
    replication: number,
    level: TreeLevel,
    parents: readonly number[],
  ): Promise<
    { readonly kind: 'hashes'; readonly hashes: Uint8Array } | { readonly kind: 'not-ready' } | Unanswered
  > {
    const reply = await this.#ask({
      $case: 'readTree',
      value: { replication, level, parents: [...parents], changing: this.#changing },
    });
    if (reply.$case === 'unanswered') return reply.value;
    if (reply.$case !== 'treeHashes') return unexpected(reply);
    const { ready, hashes, log, logPosition = 0 } = reply.value;
    if (!ready) return { kind: 'not-ready' };
    if (log !== undefined) this.#place = { log, position: logPosition };
    return { kind: 'hashes', hashes };
  }

  async listLeaves(
    replication: number,
    partition: PartitionId,
    leaves: readonly number[],
    after: Uint8Array,
    limit: number,
  ): Promise<{ readonly kind: 'page'; readonly page: ListingPage } | Unanswered> {
    const changing = this.#changing;
    const value = { replication, partition, leaves: [...leaves], after, limit, changing };
    const reply = await this.#ask({ $case: 'listLeaf', value });
    if (reply.$case === 'unanswered') return reply.value;
    if (reply.$case !== 'leafEntries') return unexpected(reply);
    this.#owed.keys += reply.value.entries.length;
    return { kind: 'page', page: reply.value };
  }

  /** What the peer holds for a key, by its digest alone. Looking must cost less than repairing. */
  async look(recordKey: Uint8Array): Promise<TheirDigest> {
    this.#owed.keys++;
    const reply = await this.#ask({ $case: 'read', value: { key: recordKey, digestOnly: true } });
    if (reply.$case === 'unanswered') return reply.value;
    if (reply.$case === 'error') return corruptOr(reply);
    if (reply.$case !== 'stored') return unexpected(reply);
    const { found, digest } = reply.value;
    return found ? { kind: 'found', digest } : { kind: 'absent' };
  }

  async read(recordKey: Uint8Array): Promise<TheirRecord> {
    this.#owed.keys++;
    const reply = await this.#ask({ $case: 'read', value: { key: recordKey, digestOnly: false } });
    if (reply.$case === 'unanswered') return reply.value;
    if (reply.$case === 'error') return corruptOr(reply);
    if (reply.$case !== 'stored') return unexpected(reply);
    const { found, record } = reply.value;
    return found ? { kind: 'found', record } : { kind: 'absent' };
  }

  /**
   * Merges a record into what the peer holds, with an fsync. `newest` is called right before sending, because the record may have
   * been deleted while the call waited for the throttle, and others may have forgotten the deletion. `undefined`: there is no
   * record any more.
   */
  async merge(recordKey: Uint8Array, newest: () => Uint8Array | undefined): Promise<TheirMerge> {
    const origin = Origin.ORIGIN_ANTI_ENTROPY;
    const reply = await this.#ask(() => {
      const record = newest();
      if (record === undefined) return undefined;
      return { $case: 'merge', value: { key: recordKey, record, origin, sync: true, receiverMark: 0 } };
    });
    if (reply.$case === 'unanswered') return reply.value;
    if (reply.$case === 'error') return corruptOr(reply);
    if (reply.$case !== 'merged') return unexpected(reply);
    if (!reply.value.synced) return { kind: 'failed', why: 'refused', message: 'a merge was not synced' };
    return { kind: 'merged', changed: reply.value.changed };
  }

  /** Makes everything durable that was compared. */
  async end(replication: number): Promise<
    | {
        readonly kind: 'ended';
        readonly storedMark: number;
        readonly history: CollectionHistory;
        readonly promises: readonly ToldPromise[];
        readonly store: ToldStore;
      }
    | Unanswered
  > {
    const reply = await this.#ask({ $case: 'endComparison', value: { replication } }, endTimeoutMs);
    if (reply.$case === 'unanswered') return reply.value;
    if (reply.$case !== 'comparisonEnded') return unexpected(reply);
    const { storedMark, collected, fences, promises, replica, newestEpoch, keepsHints } = reply.value;
    const store = { replica, newestEpoch, keepsHints };
    const history = {
      collected: collected.map(({ partition, diedAt }) => ({
        partition: partition as PartitionId,
        diedMicros: diedAt,
      })),
      fences: fences.map(({ nodeId: node, mark, ...process }) => ({ node: nodeId(node), process, mark })),
    };
    return { kind: 'ended', storedMark, history, promises, store };
  }

  async #ask(
    query: CallBody | (() => CallBody | undefined),
    timeoutMs: number = callTimeoutMs,
  ): Promise<ReplyBody | { readonly $case: 'unanswered'; readonly value: Unanswered }> {
    for (let attempt = 1; ; attempt++) {
      const { keys, bytes } = this.#owed;
      this.#owed.keys = 0;
      this.#owed.bytes = 0;
      await this.#throttle.take(keys, bytes);
      const body = typeof query === 'function' ? query() : query;
      if (body === undefined) {
        const message = 'the record has gone meanwhile';
        return { $case: 'unanswered', value: { kind: 'failed', why: 'refused', message } };
      }
      const outcome = await new Promise<CallOutcome>((resolve) => {
        this.#link.call(body, timeoutMs, resolve, this.begunUnder);
      });
      this.#account(body, outcome);
      const ending = this.outdated;
      if (ending !== undefined) return { $case: 'unanswered', value: ending };
      if (attempt < attemptsMax && isBusy(outcome)) {
        await new Promise<void>((resolve) => {
          this.#env.timers.after(busyPauseMs * attempt, resolve);
        });
        continue;
      }
      if (outcome.kind === 'reply') return outcome.reply;
      const message = outcome.kind === 'timed-out' ? 'no answer in time' : outcome.reason;
      const why = outcome.kind === 'not-sent' && outcome.reason === 'too-large' ? 'refused' : 'away';
      return { $case: 'unanswered', value: { kind: 'failed', why, message } };
    }
  }

  #account(body: CallBody, outcome: CallOutcome): void {
    if (outcome.kind === 'not-sent') return;
    const sent = callBytes(body);
    const received = outcome.kind === 'reply' ? replyBytes(outcome.reply) : 0;
    this.traffic.calls++;
    this.traffic.bytesSent += sent;
    this.traffic.bytesReceived += received;
    this.#owed.bytes += sent + received;
  }
}

function isBusy(outcome: CallOutcome): boolean {
  if (outcome.kind === 'not-sent') return outcome.reason === 'queue-full';
  if (outcome.kind !== 'reply' || outcome.reply.$case !== 'error') return false;
  const { kind } = outcome.reply.value;
  // The peer refused the call before it did anything.
  return kind === ReplicaError_Kind.KIND_OVERLOADED || kind === ReplicaError_Kind.KIND_EXPIRED;
}

function corruptOr(reply: Extract<ReplyBody, { $case: 'error' }>): { readonly kind: 'damaged' } | Unanswered {
  return reply.value.kind === ReplicaError_Kind.KIND_RECORD_DAMAGED ? { kind: 'damaged' } : unexpected(reply);
}

function unexpected(reply: ReplyBody): Unanswered {
  if (reply.$case !== 'error') {
    return { kind: 'failed', why: 'malformed', message: `${reply.$case} is no answer to the question` };
  }
  const { kind, message } = reply.value;
  if (kind === ReplicaError_Kind.KIND_STORAGE_FAILED) return { kind: 'failed', why: 'disk', message };
  if (kind === ReplicaError_Kind.KIND_WRONG_LAYOUT) return { kind: 'failed', why: 'other-map', message };
  const busy = kind === ReplicaError_Kind.KIND_OVERLOADED || kind === ReplicaError_Kind.KIND_EXPIRED;
  return { kind: 'failed', why: busy ? 'away' : 'refused', message };
}
