import type { NodeId } from '../core/identity.ts';
import type { NameRange } from './core/range-index.ts';
import { type FollowedPlace, type LogPlace, noPlaces } from './core/resume-point.ts';
import type { WatchedKeys } from './core/watched-keys.ts';
import type { RoundEnd } from './replica-queries.ts';
import type { Member, Progress, Subscriber } from './subscription.ts';

/** The part of a `WatchRound` that its replicas use. */
export interface FollowingRound {
  readonly watch: NameRange & { readonly keys: WatchedKeys };
  /** The map version of the plan, or `undefined` if a newer map has arrived. */
  readonly version: number | undefined;
  replicaOf(recordKey: Uint8Array): NodeId | undefined;
  wake(replica: FollowedReplica): void;
  end(why: RoundEnd): void;
  fail(error: unknown): void;
}

/** A replica, and the position in its log that the client has reached. */
export class FollowedReplica implements FollowedPlace, Subscriber {
  readonly node: NodeId;
  log: number;
  position: number;
  readTo: number;
  /** See `FollowedChanges`. */
  knownUntil = 0;
  others: readonly LogPlace[] = noPlaces;
  isSettled: boolean;
  /** The end of the log in the last response to a read. */
  logEnd: number = Number.POSITIVE_INFINITY;
  member: Member | undefined;
  readonly #round: FollowingRound;

  constructor(round: FollowingRound, { node, log, position, readTo }: FollowedPlace, isSettled: boolean) {
    this.#round = round;
    this.node = node;
    this.log = log;
    this.position = position;
    this.readTo = readTo;
    this.isSettled = isSettled;
  }

  get keys(): WatchedKeys {
    return this.#round.watch.keys;
  }

  get range(): NameRange {
    return this.#round.watch;
  }

  follows(recordKey: Uint8Array): boolean {
    return this.#round.replicaOf(recordKey) === this.node;
  }

  skipTo({ position, knownUntil, others, version }: Progress): void {
    if (position < this.position) return;
    this.position = position;
    this.readTo = Math.max(this.readTo, position);
    // Under another cluster map, the replicas may have different partitions in common.
    if (version !== this.#round.version) return;
    // A subscription covers more partitions than a watch of one key does, so its time can be earlier.
    this.knownUntil = Math.max(this.knownUntil, knownUntil);
    this.others = others;
  }

  wake(): void {
    this.#round.wake(this);
  }

  end(why: RoundEnd): void {
    this.#round.end(why);
  }

  fail(error: unknown): void {
    this.#round.fail(error);
  }
}
