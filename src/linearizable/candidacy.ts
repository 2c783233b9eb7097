/**
 * How this node takes a round of one partition (phase 1 of Paxos), and what it knows of the rounds of others. Only the speed depends
 * on when it tries and when it holds back.
 */

import type { KeyPartition } from '../core/cluster-map/voting-stores.ts';
import { type KnownLeader, Leadership } from '../core/linearizable/leadership.ts';
import { allOwners, areSameGroups, isMajority, type OwnerGroups } from '../core/linearizable/owner-groups.ts';
import type { Leader, PartitionPromise } from '../core/linearizable/partition-promise.ts';
import { roundMax } from '../core/linearizable/stamp.ts';
import type { Timers } from '../env/env.ts';
import type { OwnersQueryOptions, OwnersQueryParts, Shown } from './owners-query.ts';

export interface CandidacyParts extends Pick<OwnersQueryParts, 'self' | 'clock' | 'owners' | 'client'> {
  /** This process, as it presents itself when it asks for promises. */
  readonly leader: Leader;
  readonly promises: { get(place: KeyPartition): PartitionPromise };
  readonly timers: Timers;
}

/** A question to all owners. `onRejected` is called after `heard`. */
export type Query = Omit<OwnersQueryOptions, 'onRejected' | 'onCorrupt' | 'onOwnFailure'> & {
  readonly onRejected?: OwnersQueryOptions['onRejected'];
};

type Ask = (query: Query, done: (shown: Shown) => void) => void;

interface Round {
  readonly round: number;
  readonly leader: Leader | undefined;
  /** A majority is known to have promised it to that leader. */
  readonly isWon?: boolean;
}

const roundsPerAttempt = 3;
const roundTimeoutMs = 1_000;
/** This long after the first refusal a round is given up, because the former leader may stand still. */
const afterRejectionMs = 50;
/** The loser of a tie gives the winner this long to take the next round. */
const afterTieMs = 200;
const noKey = new Uint8Array(0);
const noRound: Round = { round: 0, leader: undefined };

export class Candidacy {
  readonly #parts: CandidacyParts;
  readonly #place: KeyPartition;
  /** The greatest round that owners have reported, apart from this node's own store. */
  #heard = noRound;
  #restsUntilMs = 0;

  constructor(parts: CandidacyParts, place: KeyPartition) {
    this.#parts = parts;
    this.#place = place;
  }

  /** The newest round that this node knows of, with its leader if that is another node that can be reached. */
  get knownLeader(): KnownLeader {
    const { owners, self, client, promises } = this.#parts;
    const own = promises.get(this.#place);
    const isHeard =
      this.#heard.round > own.round ||
      (this.#heard.round === own.round && (own.leader === undefined || this.#heard.isWon === true));
    const { round, leader } = isHeard ? this.#heard : own;
    const node = leader && owners.nodeOf(leader.store);
    return {
      node: node === undefined || node === self || !client.isResponding(node) ? undefined : node,
      round,
    };
  }

  /** Whether this node lets others lead now. */
  get isResting(): boolean {
    return this.#parts.clock.monotonicMs() < this.#restsUntilMs;
  }

  rest(durationMs: number): void {
    this.#restsUntilMs = this.#parts.clock.monotonicMs() + durationMs;
  }

  /** An owner has refused a question, because it has promised this round. */
  heard(round: number, leader: Leader | undefined): void {
    const { round: known, isWon = false } = this.#heard;
    if (round > known || (round === known && leader !== undefined && !isWon)) this.#heard = { round, leader };
  }

  /**
   * Resolves with the result of `onTaken`, or with `undefined` if this node gets no round. `onTaken` is called right after a check
   * that the owners are unchanged.
   */
  async take(
    ask: Ask,
    onTaken: (lead: Leadership) => Leadership | undefined,
  ): Promise<Leadership | undefined> {
    const { owners, leader } = this.#parts;
    for (let attempt = 0; attempt < roundsPerAttempt; attempt++) {
      const groups = owners.groupsOf(this.#place);
      const round = Math.max(this.knownLeader.round, owners.roundsFrom) + 1;
      if (!allOwners(groups).includes(leader.store) || round > roundMax) return undefined;
      // Owners that promise a round in vain can no longer copy older records from each other, and there might be no leader to
      // write these records again.
      if (!this.#isMajorityThere(groups)) return undefined;
      const promised = await this.#askForPromises(ask, round, groups);
      if (promised !== undefined && areSameGroups(groups, owners.groupsOf(this.#place)))
        return onTaken(new Leadership(round, groups));
      if (!this.#triesAgain(round)) return undefined;
    }
    return undefined;
  }

  #askForPromises(ask: Ask, round: number, groups: OwnerGroups): Promise<Shown> {
    const { clock, timers, leader } = this.#parts;
    const query = { kind: 'promise', round, leader } as const;
    const deadlineMs = clock.monotonicMs() + roundTimeoutMs;
    const key = { ...this.#place, recordKey: noKey };
    return new Promise((resolve) => {
      /** The stores of rivals, by the owners that have promised them this same round. */
      const rivals = new Map<number, number>();
      const onRejected: Query['onRejected'] = (promised, rival, owner) => {
        timers.after(afterRejectionMs, () => resolve(undefined));
        if (promised !== round || rival === undefined || this.#heard.round !== round) return;
        rivals.set(owner, rival.store).set(rival.store, rival.store);
        if (isMajority(groups, (store) => rivals.get(store) === rival.store))
          this.#heard = { round, leader: rival, isWon: true };
      };
      ask({ key, groups, needs: 'write', queryOf: () => query, deadlineMs, onRejected }, resolve);
    });
  }

  /** Whether this node asks for a later round by itself, after it did not get this one. */
  #triesAgain(round: number): boolean {
    const known = this.knownLeader;
    // It gives way to a living node that has won this round, or has asked for a later one.
    if (known.round > round || (this.#heard.round === round && this.#heard.isWon === true))
      return known.node === undefined;
    const rival = this.#heard.round === round ? this.#heard.leader : undefined;
    if (rival === undefined) return false;
    // Two owners have promised the round to themselves. If both went on, they would tie again.
    if (this.#parts.leader.store < rival.store) return true;
    this.rest(afterTieMs);
    return false;
  }

  #isMajorityThere(groups: OwnerGroups): boolean {
    const { owners, client } = this.#parts;
    return isMajority(groups, (store) => {
      const node = owners.nodeOf(store);
      return node !== undefined && client.storeOf(node) === store;
    });
  }
}
