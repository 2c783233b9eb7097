/**
 * What a process knows as the leader of a partition in one round. The round ends when an owner (also the leader's own store) has
 * promised a greater one, or when the partition gets other owners. Then the process drops all of this.
 */

import type { NodeId } from '../identity.ts';
import { requestsMax } from './applied-requests.ts';
import type { WaitingRequest } from './key-request.ts';
import type { LinearizableRecord } from './linearizable-record.ts';
import type { OwnerGroups } from './owner-groups.ts';
import { roundOf, stampOf, stampsPerRound } from './stamp.ts';

/** What the leader knows of a key while it works on it. */
export interface LedKey {
  /**
   * The newest state, even if it is still on its way to the owners: the next write starts from it. `undefined`: the owners have
   * to be asked.
   */
  latest: LinearizableRecord | undefined;
  /** A majority is known to hold the record with this stamp, which includes what all earlier records did. -1: none is known. */
  agreed: number;
  /** The last record that was sent to the owners, until that has ended. */
  writing: LinearizableRecord | undefined;
  /** Requests that are made together when the present write has ended. */
  waiting: readonly WaitingRequest[];
  /** How many work on the key. */
  users: number;
}

export interface LeadershipOptions {
  /** Requests that the record of a key remembers: at most, and by default, `requestsMax`. */
  readonly requestsMax: number;
}

/** Stamps that are kept for requests that have already begun when the round has none left for new ones. */
const stampsReserved = 2 ** 20;
const usualOptions: LeadershipOptions = { requestsMax };
const none: readonly never[] = [];

export class Leadership {
  readonly round: number;
  /** Those who have promised the round. */
  readonly groups: OwnerGroups;
  readonly options: LeadershipOptions;
  /** Dropped when empty, because the discarded tables of a long-lived Map survive small collections (core/renewed-map.ts). */
  #keys: Map<string, LedKey> | undefined;
  #counter = 0;

  constructor(round: number, groups: OwnerGroups, options: LeadershipOptions = usualOptions) {
    this.round = round;
    this.groups = groups;
    this.options = options;
  }

  nextStamp(): number {
    this.#counter++;
    return stampOf(this.round, this.#counter);
  }

  /** Whether the round has no stamps left for new requests: they would run into those of the next round. */
  get isUsedUp(): boolean {
    return this.#counter >= stampsPerRound - stampsReserved;
  }

  /** Keys that are worked on, or whose newest record may not have reached a majority. */
  get keyCount(): number {
    return this.#keys?.size ?? 0;
  }

  /**
   * The names of all keys whose newest record may not have reached a majority, though nobody works on them. They are remembered until
   * somebody settles them.
   */
  unsettled(): readonly string[] {
    return [...(this.#keys ?? [])].flatMap(([name, { users }]) => (users === 0 ? [name] : []));
  }

  /** Whether anything is known of a key that `isWanted` names. */
  knows(isWanted: (name: string) => boolean): boolean {
    for (const name of this.#keys?.keys() ?? []) if (isWanted(name)) return true;
    return false;
  }

  /**
   * Begins work on a key. `readOwn`: what the leader's own store holds, including writes that are still on their way to the disk.
   * A record of this round is the newest one: nobody else writes in the round, and the leader's store takes each record before it
   * is sent.
   */
  use(name: string, readOwn: () => LinearizableRecord | undefined): LedKey {
    let key = this.#keys?.get(name);
    if (key === undefined) {
      const own = readOwn();
      const latest = own !== undefined && roundOf(own.stamp) === this.round ? own : undefined;
      key = { latest, agreed: latest?.stamp ?? -1, writing: undefined, waiting: none, users: 0 };
      this.#keys ??= new Map();
      this.#keys.set(name, key);
    }
    key.users++;
    return key;
  }

  /** Ends work on a key. The key is remembered if its newest record may not have reached a majority. */
  release(name: string): void {
    const key = this.#keys?.get(name);
    if (key === undefined || --key.users > 0) return;
    if (key.latest !== undefined && key.agreed < key.latest.stamp) return;
    if (this.keyCount === 1) this.#keys = undefined;
    else this.#keys?.delete(name);
  }
}

export interface KnownLeader {
  /** `undefined`: nobody that could be reached. */
  readonly node: NodeId | undefined;
  /** The greatest round that was heard of. 0: none. */
  readonly round: number;
}

/** This node doesn't lead the key and did nothing with the request, so the caller can try another node. */
export class NotLeadingError extends Error {
  override readonly name = 'NotLeadingError';
  readonly leader: KnownLeader;
  constructor(leader: KnownLeader) {
    super(leader.node === undefined ? 'nobody leads the key' : `${leader.node} leads the key`);
    this.leader = leader;
  }
}
