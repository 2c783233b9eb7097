/**
 * Makes the calls to the peer during an exchange, over the background link. Each call's bytes are charged to the throttle before
 * the next call, so the rate limit holds for any mix of calls.
 */

import type { NodeContext } from '../../context/node-context.ts';
import type { PartitionId } from '../../core/identity.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import type { TreeLevel } from '../../core/merkle-tree.ts';
import { isReliable } from '../../core/partition-state.ts';
import type { Throttle } from '../../core/rate-limit/throttle.ts';
import type { StoreProcess } from '../../core/store-process.ts';
import { sleep } from '../../env/async.ts';
import {
  type ComparisonEnded,
  type LeafEntries,
  Origin,
  type ReplicaError,
  ReplicaError_Kind,
  type TreeHashes,
} from '../../gen/kindred/peer/v1/peer.ts';
import type { CallOutcome } from '../../peer-link/call-outcome.ts';
import {
  type CallBody,
  type CallName,
  type CallOf,
  callBytes,
  type ReplyTo,
  replyBytes,
} from '../../peer-link/peer-calls.ts';
import type { PeerLink } from '../../peer-link/peer-link.ts';
import { type RequestOutcome, typedOutcome } from '../../peer-link/peer-request.ts';
import { stateIn } from '../../peer-link/state-fields.ts';
import type { ListingPage } from '../core/listing-difference.ts';
import type { ComparedScope } from './held-partitions.ts';
import type { KeyWindow } from './key-window.ts';

export type ExchangeLink = Pick<PeerLink, 'peer' | 'call' | 'isTransferring'>;

/** A failed call. */
export interface ExchangeFailure {
  readonly kind: 'failed';
  /**
   * `away`: no connection, or a timeout. `rejected`: the peer rejected the request. `disk`: the peer's disk failed. `other-map`:
   * either node's cluster map differs from the one that the exchange started with. `no-space`: a disk is too full for a record.
   */
  readonly why: 'away' | 'rejected' | 'disk' | 'no-space' | 'malformed' | 'other-map';
  readonly message: string;
}

/** The peer's record of a key is corrupt. */
type Corrupt = { readonly kind: 'corrupt' };
type Reply<Name extends CallName> = { readonly kind: 'reply'; readonly value: ReplyTo<Name> };
type ErrorReply = { readonly kind: 'error'; readonly error: ReplicaError };

/** A position in the peer's change log. The peer keeps that log only while it is serving watches. See `TreeHashes`. */
export interface PeerPlace {
  readonly log: number;
  readonly position: number;
}

export interface ExchangeTraffic {
  calls: number;
  /** The number of bytes sent and received. This overestimates by a few bytes per call. */
  bytesExchanged: number;
}

interface ExchangePeerDependencies extends Pick<NodeContext, 'env' | 'layout'> {
  readonly link: ExchangeLink;
  readonly throttle: Throttle;
  readonly ownerClass: OwnerClass;
  readonly scope: ComparedScope;
  /** Updated after each call. */
  readonly traffic: ExchangeTraffic;
  /** Receives the size of each call that carries a record. */
  readonly window: Pick<KeyWindow, 'observe'> | undefined;
}

const callTimeoutMs = 10_000;
/** The timeout for the final flush, which can be slow on a busy disk. */
const endTimeoutMs = 60_000;
/** The maximum number of attempts per call to a busy peer. After that, the exchange fails and is retried in the next round. */
const attemptsMax = 5;
/** The limit if the queues are full because the link is narrow, and large frames keep moving. It allows about five minutes. */
const transferAttemptsMax = 600;
const busyPauseMs = 100;

export class ExchangePeer {
  /** The map version at the start of the exchange. Any response that arrives after the map has changed counts as a failure. */
  readonly startMapVersion: number;
  /** Whether a quorum of its region could rely on all of the peer's partitions that the exchange has read. */
  isReliable = true;
  readonly #deps: ExchangePeerDependencies;
  readonly #owed = { keys: 0, bytes: 0 };
  #place: PeerPlace | undefined;

  constructor(dependencies: ExchangePeerDependencies) {
    this.#deps = dependencies;
    this.startMapVersion = dependencies.layout.version;
  }

  /**
   * The connected peer process, if any. The exchange tracks the process because a peer that restarts may lose
   * data that was already compared.
   */
  get process(): StoreProcess | undefined {
    const peer = this.#deps.link.peer;
    if (peer === undefined) return undefined;
    const { replicaId, generation, openedAtMark } = peer;
    return { replicaId, generation, openedAtMark };
  }

  /** The last durable position in the peer's change log when the exchange began, or `undefined` if the peer has no log. */
  get place(): PeerPlace | undefined {
    return this.#place;
  }

  /** The failure to report if the cluster map has changed. A map change invalidates all responses. */
  get outdated(): ExchangeFailure | undefined {
    if (this.#deps.layout.version === this.startMapVersion) return undefined;
    const message = `the cluster map has changed: version ${this.startMapVersion} is outdated`;
    return { kind: 'failed', why: 'other-map', message };
  }

  async readTree(
    level: TreeLevel,
    parents: readonly number[],
  ): Promise<
    | ({ readonly kind: 'hashes' } & Pick<TreeHashes, 'ready' | 'hashes' | 'syncing' | 'replaying'>)
    | { readonly kind: 'not-ready' }
    | ExchangeFailure
  > {
    const reply = await this.#ask('readTree', () => ({ ...this.#trees, level, parents: [...parents] }));
    if (reply.kind !== 'reply') return failureOf(reply);
    this.isReliable &&= isReliable(stateIn(reply.value), true);
    const { ready, hashes, syncing, replaying, log, logPosition = 0 } = reply.value;
    if (!ready && hashes.length === 0) return { kind: 'not-ready' };
    if (log !== undefined) this.#place = { log, position: logPosition };
    return { kind: 'hashes', ready, hashes, syncing, replaying };
  }

  async listLeaves(
    partition: PartitionId,
    leaves: readonly number[],
    after: Uint8Array,
    limit: number,
  ): Promise<
    { readonly kind: 'page'; readonly page: ListingPage & Pick<LeafEntries, 'replaying'> } | ExchangeFailure
  > {
    const reply = await this.#ask('listLeaf', () => ({
      ...this.#trees,
      partition,
      leaves: [...leaves],
      after,
      limit,
    }));
    if (reply.kind !== 'reply') return failureOf(reply);
    this.#owed.keys += reply.value.entries.length;
    return { kind: 'page', page: reply.value };
  }

  /** Reads the peer's record of a key. With `digestOnly`, the result has a `digest` and an empty `record`. */
  async read(
    key: Uint8Array,
    { digestOnly = false }: { readonly digestOnly?: boolean } = {},
  ): Promise<
    | {
        readonly kind: 'found';
        readonly record: Uint8Array;
        readonly digest: Uint8Array;
        readonly ageMs?: number | undefined;
      }
    | { readonly kind: 'absent' }
    | Corrupt
    | ExchangeFailure
  > {
    this.#owed.keys++;
    const repair = this.#deps.layout.region === undefined ? undefined : true;
    const reply = await this.#ask('read', () => ({ key, digestOnly, repair }));
    if (reply.kind !== 'reply') return corruptOrFailure(reply);
    this.isReliable &&= isReliable(stateIn(reply.value), true);
    const { found, record, digest, ageMs } = reply.value;
    return found ? { kind: 'found', record, digest, ageMs } : { kind: 'absent' };
  }

  /**
   * Merges a record into the peer's copy, with an fsync. `newest` is called just before sending, because the key may have been
   * deleted and its tombstone collected while the call was throttled. `newest` returns `undefined` if the record is gone.
   */
  async merge(
    key: Uint8Array,
    newest: () => { readonly record: Uint8Array; readonly ageMs?: number | undefined } | undefined,
  ): Promise<{ readonly kind: 'merged'; readonly changed: boolean } | Corrupt | ExchangeFailure> {
    const reply = await this.#ask('merge', () => {
      const sent = newest();
      return sent && { key, ...sent, origin: Origin.ORIGIN_ANTI_ENTROPY, sync: true, receiverMark: 0 };
    });
    if (reply.kind !== 'reply') return corruptOrFailure(reply);
    if (!reply.value.synced) return { kind: 'failed', why: 'rejected', message: 'a merge was not synced' };
    return { kind: 'merged', changed: reply.value.changed };
  }

  /** Makes the peer flush all the compared data. */
  async end(): Promise<({ readonly kind: 'ended' } & ComparisonEnded) | ExchangeFailure> {
    const reply = await this.#ask(
      'endComparison',
      () => ({ replication: this.#deps.ownerClass }),
      endTimeoutMs,
    );
    return reply.kind === 'reply' ? { kind: 'ended', ...reply.value } : failureOf(reply);
  }

  /** The message fields that select the peer's trees. */
  get #trees(): { readonly replication: number; readonly changing: boolean } {
    return { replication: this.#deps.ownerClass, changing: this.#deps.scope === 'held' };
  }

  /** Sends a request. Each attempt waits for the throttle, then calls `message`, which returns `undefined` to send nothing. */
  async #ask<Name extends CallName>(
    name: Name,
    message: () => CallOf<Name> | undefined,
    timeoutMs: number = callTimeoutMs,
  ): Promise<Reply<Name> | ErrorReply | ExchangeFailure> {
    const { env, link, throttle } = this.#deps;
    for (let attempt = 1; ; attempt++) {
      const { keys, bytes } = this.#owed;
      this.#owed.keys = 0;
      this.#owed.bytes = 0;
      await throttle.take(keys, bytes);
      const value = message();
      if (value === undefined) return { kind: 'failed', why: 'rejected', message: 'the record was removed' };
      const body = { $case: name, value } as CallBody;
      const raw = await new Promise<CallOutcome>((resolve) =>
        link.call(body, timeoutMs, resolve, this.startMapVersion),
      );
      this.#account(body, raw);
      const { outdated } = this;
      if (outdated !== undefined) return outdated;
      const outcome = typedOutcome(name, raw);
      if (attempt < (link.isTransferring ? transferAttemptsMax : attemptsMax) && isBusy(outcome)) {
        await sleep(env.timers, busyPauseMs * Math.min(attempt, attemptsMax));
        continue;
      }
      if (outcome.kind === 'reply' || outcome.kind === 'error') return outcome;
      if (raw.kind === 'reply')
        return { kind: 'failed', why: 'malformed', message: `${raw.reply.$case} is not a reply to ${name}` };
      const why = outcome.kind === 'not-sent' && outcome.reason === 'too-large' ? 'rejected' : 'away';
      return {
        kind: 'failed',
        why,
        message: outcome.kind === 'timed-out' ? 'timed out' : outcome.reason,
      };
    }
  }

  #account(body: CallBody, outcome: CallOutcome): void {
    if (outcome.kind === 'not-sent') return;
    const bytes = callBytes(body) + (outcome.kind === 'reply' ? replyBytes(outcome.reply) : 0);
    this.#deps.traffic.calls++;
    this.#deps.traffic.bytesExchanged += bytes;
    this.#owed.bytes += bytes;
    if (body.$case === 'read' || body.$case === 'merge') this.#deps.window?.observe(bytes);
  }
}

/** Whether the call was rejected for lack of capacity, before the peer did anything. */
function isBusy<Name extends CallName>(outcome: RequestOutcome<Name>): boolean {
  if (outcome.kind === 'not-sent') return outcome.reason === 'queue-full';
  if (outcome.kind !== 'error') return false;
  const { kind } = outcome.error;
  return kind === ReplicaError_Kind.KIND_OVERLOADED || kind === ReplicaError_Kind.KIND_EXPIRED;
}

function corruptOrFailure(outcome: ErrorReply | ExchangeFailure): Corrupt | ExchangeFailure {
  const isCorrupt = outcome.kind === 'error' && outcome.error.kind === ReplicaError_Kind.KIND_RECORD_DAMAGED;
  return isCorrupt ? { kind: 'corrupt' } : failureOf(outcome);
}

function failureOf(outcome: ErrorReply | ExchangeFailure): ExchangeFailure {
  if (outcome.kind === 'failed') return outcome;
  const { kind, message } = outcome.error;
  if (kind === ReplicaError_Kind.KIND_STORAGE_FAILED && outcome.error.diskFull === true)
    return { kind: 'failed', why: 'no-space', message: 'its disk is almost full' };
  if (kind === ReplicaError_Kind.KIND_STORAGE_FAILED) return { kind: 'failed', why: 'disk', message };
  if (kind === ReplicaError_Kind.KIND_WRONG_LAYOUT) return { kind: 'failed', why: 'other-map', message };
  return { kind: 'failed', why: isBusy(outcome) ? 'away' : 'rejected', message };
}
