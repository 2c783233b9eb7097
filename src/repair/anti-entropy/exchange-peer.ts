/**
 * The other side of a comparison: its calls over the background link, what their results mean, and what they cost. The bytes of
 * each call are charged to the throttle before the next call, so the rate is kept whatever the calls turn out to be.
 */

import type { PartitionId } from '../../core/identity.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import type { StoreProcess } from '../../core/membership/store-process.ts';
import type { Throttle } from '../../core/rate-limit/throttle.ts';
import type { ListingPage } from '../../core/repair/listing-difference.ts';
import type { TreeLevel } from '../../core/repair/merkle-tree.ts';
import { sleep } from '../../env/async.ts';
import type { Env } from '../../env/env.ts';
import {
  type ComparisonEnded,
  Origin,
  type ReplicaError,
  ReplicaError_Kind,
} from '../../gen/kindred/peer/v1/peer.ts';
import {
  type CallBody,
  type CallName,
  type CallOf,
  type CallOutcome,
  callBytes,
  type ReplyTo,
  replyBytes,
} from '../../peer-link/peer-calls.ts';
import type { PeerLink } from '../../peer-link/peer-link.ts';
import { type RequestOutcome, typedOutcome } from '../../peer-link/peer-request.ts';
import type { ComparedScope } from './held-partitions.ts';

export type ExchangeLink = Pick<PeerLink, 'peer' | 'call'>;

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

/** The peer's record of a key is corrupt. */
type Corrupt = { readonly kind: 'damaged' };
type Reply<Name extends CallName> = { readonly kind: 'reply'; readonly value: ReplyTo<Name> };
type ErrorReply = { readonly kind: 'error'; readonly error: ReplicaError };

/** A position in the log of changes that the peer keeps while somebody watches: see `TreeHashes`. */
export interface PeerPlace {
  readonly log: number;
  readonly position: number;
}

/** What a comparison has cost so far. */
export interface ExchangeTraffic {
  calls: number;
  /** An upper bound that is too high by a few bytes for each call. */
  bytesExchanged: number;
}

interface ExchangePeerDependencies {
  readonly env: Env;
  readonly layout: { readonly version: number };
  readonly link: ExchangeLink;
  readonly throttle: Throttle;
  readonly ownerClass: OwnerClass;
  readonly scope: ComparedScope;
  /** Updated after each call. */
  readonly traffic: ExchangeTraffic;
}

const callTimeoutMs = 10_000;
/** Bringing everything to stable storage may take long on a busy disk. */
const endTimeoutMs = 60_000;
/** How often a busy peer is asked again. After that it is left for the next round. */
const attemptsMax = 5;
const busyPauseMs = 100;

export class ExchangePeer {
  /** The number of the cluster map at the beginning. Answers that arrive under another map count as unanswered. */
  readonly begunUnder: number;
  readonly #deps: ExchangePeerDependencies;
  readonly #owed = { keys: 0, bytes: 0 };
  #place: PeerPlace | undefined;

  constructor(dependencies: ExchangePeerDependencies) {
    this.#deps = dependencies;
    this.begunUnder = dependencies.layout.version;
  }

  /** The process that answers now, and its store. Another process may lack what was compared. `undefined`: nobody answers. */
  get process(): StoreProcess | undefined {
    const peer = this.#deps.link.peer;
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
    if (this.#deps.layout.version === this.begunUnder) return undefined;
    const message = `the cluster map has changed: ${this.begunUnder} is not the newest any more`;
    return { kind: 'failed', why: 'other-map', message };
  }

  async readTree(
    level: TreeLevel,
    parents: readonly number[],
  ): Promise<
    { readonly kind: 'hashes'; readonly hashes: Uint8Array } | { readonly kind: 'not-ready' } | Unanswered
  > {
    const reply = await this.#ask('readTree', () => ({ ...this.#trees, level, parents: [...parents] }));
    if (reply.kind !== 'reply') return failureOf(reply);
    const { ready, hashes, log, logPosition = 0 } = reply.value;
    if (!ready) return { kind: 'not-ready' };
    if (log !== undefined) this.#place = { log, position: logPosition };
    return { kind: 'hashes', hashes };
  }

  async listLeaves(
    partition: PartitionId,
    leaves: readonly number[],
    after: Uint8Array,
    limit: number,
  ): Promise<{ readonly kind: 'page'; readonly page: ListingPage } | Unanswered> {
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
    | { readonly kind: 'found'; readonly record: Uint8Array; readonly digest: Uint8Array }
    | { readonly kind: 'absent' }
    | Corrupt
    | Unanswered
  > {
    this.#owed.keys++;
    const reply = await this.#ask('read', () => ({ key, digestOnly }));
    if (reply.kind !== 'reply') return corruptOrFailure(reply);
    const { found, record, digest } = reply.value;
    return found ? { kind: 'found', record, digest } : { kind: 'absent' };
  }

  /**
   * Merges a record into what the peer holds, with an fsync. `newest` is called right before sending, because the record may have
   * been deleted while the call waited for the throttle, and others may have forgotten the deletion. `undefined`: there is no
   * record any more.
   */
  async merge(
    key: Uint8Array,
    newest: () => Uint8Array | undefined,
  ): Promise<{ readonly kind: 'merged'; readonly changed: boolean } | Corrupt | Unanswered> {
    const reply = await this.#ask('merge', () => {
      const record = newest();
      return record && { key, record, origin: Origin.ORIGIN_ANTI_ENTROPY, sync: true, receiverMark: 0 };
    });
    if (reply.kind !== 'reply') return corruptOrFailure(reply);
    if (!reply.value.synced) return { kind: 'failed', why: 'refused', message: 'a merge was not synced' };
    return { kind: 'merged', changed: reply.value.changed };
  }

  /** Makes everything durable that was compared. */
  async end(): Promise<({ readonly kind: 'ended' } & ComparisonEnded) | Unanswered> {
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

  /** Calls `message` before each attempt, after the throttle. It returns `undefined` if there's nothing left to send. */
  async #ask<Name extends CallName>(
    name: Name,
    message: () => CallOf<Name> | undefined,
    timeoutMs: number = callTimeoutMs,
  ): Promise<Reply<Name> | ErrorReply | Unanswered> {
    const { env, link, throttle } = this.#deps;
    for (let attempt = 1; ; attempt++) {
      const { keys, bytes } = this.#owed;
      this.#owed.keys = 0;
      this.#owed.bytes = 0;
      await throttle.take(keys, bytes);
      const value = message();
      if (value === undefined) return { kind: 'failed', why: 'refused', message: 'the record was removed' };
      const body = { $case: name, value } as CallBody;
      const raw = await new Promise<CallOutcome>((resolve) =>
        link.call(body, timeoutMs, resolve, this.begunUnder),
      );
      this.#account(body, raw);
      const { outdated } = this;
      if (outdated !== undefined) return outdated;
      const outcome = typedOutcome(name, raw);
      if (attempt < attemptsMax && isBusy(outcome)) {
        await sleep(env.timers, busyPauseMs * attempt);
        continue;
      }
      if (outcome.kind === 'reply' || outcome.kind === 'error') return outcome;
      if (raw.kind === 'reply')
        return { kind: 'failed', why: 'malformed', message: `${raw.reply.$case} is not a reply to ${name}` };
      const why = outcome.kind === 'not-sent' && outcome.reason === 'too-large' ? 'refused' : 'away';
      return {
        kind: 'failed',
        why,
        message: outcome.kind === 'timed-out' ? 'no answer in time' : outcome.reason,
      };
    }
  }

  #account(body: CallBody, outcome: CallOutcome): void {
    if (outcome.kind === 'not-sent') return;
    const bytes = callBytes(body) + (outcome.kind === 'reply' ? replyBytes(outcome.reply) : 0);
    this.#deps.traffic.calls++;
    this.#deps.traffic.bytesExchanged += bytes;
    this.#owed.bytes += bytes;
  }
}

/** Whether the call was rejected for lack of capacity, before the peer did anything. */
function isBusy<Name extends CallName>(outcome: RequestOutcome<Name>): boolean {
  if (outcome.kind === 'not-sent') return outcome.reason === 'queue-full';
  if (outcome.kind !== 'error') return false;
  const { kind } = outcome.error;
  return kind === ReplicaError_Kind.KIND_OVERLOADED || kind === ReplicaError_Kind.KIND_EXPIRED;
}

function corruptOrFailure(outcome: ErrorReply | Unanswered): Corrupt | Unanswered {
  const isCorrupt = outcome.kind === 'error' && outcome.error.kind === ReplicaError_Kind.KIND_RECORD_DAMAGED;
  return isCorrupt ? { kind: 'damaged' } : failureOf(outcome);
}

function failureOf(outcome: ErrorReply | Unanswered): Unanswered {
  if (outcome.kind === 'failed') return outcome;
  const { kind, message } = outcome.error;
  if (kind === ReplicaError_Kind.KIND_STORAGE_FAILED) return { kind: 'failed', why: 'disk', message };
  if (kind === ReplicaError_Kind.KIND_WRONG_LAYOUT) return { kind: 'failed', why: 'other-map', message };
  return { kind: 'failed', why: isBusy(outcome) ? 'away' : 'refused', message };
}
