/** One question to all owners of a key, beginning with this node's own store. It collects answers until they are enough. */

import { MalformedError } from '../core/binary.ts';
import type { NodeId } from '../core/identity.ts';
import {
  hasEnough,
  type OwnersCall,
  type ReportedCorruption,
  type ShownState,
} from '../core/linearizable/key-agreement.ts';
import { decodeLinearizableRecord } from '../core/linearizable/linearizable-record-codec.ts';
import { allOwners, areSameGroups, isMajority, type OwnerGroups } from '../core/linearizable/owner-groups.ts';
import type { AskedKey, AskedOwner, AskedResponse } from '../core/linearizable/owner-query.ts';
import type { Leader } from '../core/linearizable/partition-promise.ts';
import { crc32 } from '../env/crc32.ts';
import type { Deadlines } from '../env/deadlines.ts';
import type { Clock } from '../env/env.ts';
import type { ClusterLayout } from '../layout/cluster-layout.ts';
import type { OwnerClient } from './owner-client.ts';
import type { VotingOwners } from './voting-owners.ts';

export interface OwnersQueryParts {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly owners: VotingOwners;
  readonly client: Pick<OwnerClient, 'ask' | 'isResponding' | 'storeOf' | 'recoveryAdvice'>;
  readonly layout: Pick<ClusterLayout, 'version' | 'serving' | 'reached'>;
  readonly queries: Deadlines<OwnersQuery>;
}

export interface OwnersQueryOptions {
  readonly key: AskedKey;
  /** The owners that are asked. The question ends when the partition gets other owners. */
  readonly groups: OwnerGroups;
  /** Which answers are enough: see `hasEnough`. */
  readonly needs: Exclude<OwnersCall['kind'], 'wait'>;
  readonly queryOf: (store: number) => AskedOwner['query'];
  readonly deadlineMs: number;
  /** Called when an owner refuses because it has promised this greater round. May also be called after the end. */
  readonly onRejected: (round: number, leader: Leader | undefined, owner: number) => void;
  readonly onCorrupt: (corruption: ReportedCorruption) => void;
  /**
   * Called when this node's own store has not done what it was asked. If that is known in time, the call comes before the others
   * are asked.
   */
  readonly onOwnFailure: () => void;
}

/** `undefined`: the answers were not enough, or came too late. */
export type Shown = readonly ShownState[] | undefined;

type DoneResponse = Omit<Extract<AskedResponse, { readonly kind: 'done' }>, 'kind'>;

export class OwnersQuery {
  readonly #parts: OwnersQueryParts;
  readonly #options: OwnersQueryOptions;
  /** Arrays, because two Sets cost more than the few owners in them. An owner may be in `#reached` twice. */
  readonly #responded: number[] = [];
  readonly #reached: number[] = [];
  readonly #shown: ShownState[] = [];
  #done: ((shown: Shown) => void) | undefined;
  /** The number of owners that may still answer, plus one until all have been asked. */
  #open = 1;

  /** `done` is called once, possibly before `start` returns. */
  constructor(parts: OwnersQueryParts, options: OwnersQueryOptions, done: (shown: Shown) => void) {
    this.#parts = parts;
    this.#options = options;
    this.#done = done;
  }

  /** Owners that have done what they were asked. */
  get responses(): number {
    return this.#responded.length;
  }

  /** Whether a majority has answered, be it that they could not do what they were asked. */
  get hasReachedMajority(): boolean {
    return isMajority(this.#options.groups, (store) => this.#reached.includes(store));
  }

  start(): void {
    const { owners, self, queries } = this.#parts;
    const { groups, deadlineMs } = this.#options;
    queries.add(this, deadlineMs);
    const stores = allOwners(groups);
    for (const store of stores) if (owners.nodeOf(store) === self) this.#ask(store, self);
    for (const store of stores) {
      const node = owners.nodeOf(store);
      if (node !== undefined && node !== self) this.#ask(store, node);
    }
    this.#closeOne();
  }

  /** The time is up. */
  end(): void {
    this.#end(undefined);
  }

  #ask(store: number, node: NodeId): void {
    const { client, layout, clock } = this.#parts;
    const { key, queryOf, deadlineMs } = this.#options;
    this.#open++;
    const { version } = layout;
    const timeoutMs = Math.max(1, deadlineMs - clock.monotonicMs());
    const asked = { key, store, query: queryOf(store) };
    client.ask(node, asked, timeoutMs, (response) => this.#hear(store, node, response, version), version);
  }

  #hear(store: number, node: NodeId, response: AskedResponse, placedBy: number): void {
    const { onRejected, onCorrupt, onOwnFailure, needs } = this.#options;
    if (response.kind === 'done' || response.kind === 'damaged' || response.kind === 'busy')
      this.#reached.push(store);
    switch (response.kind) {
      case 'done':
        this.#count(store, response);
        break;
      case 'refused':
        onRejected(response.round, response.leader, store);
        break;
      case 'damaged':
        onCorrupt({ owner: store, damage: response.damage });
        // The owner's vote counts all the same.
        if (needs === 'confirm') this.#count(store, { stamp: 0, floor: 0, record: undefined });
        break;
      case 'wrong-layout':
        // Under a newer map, nodes other than the owners may hold the key. One of them could bring back what the owners have
        // forgotten.
        if (needs === 'remove') break;
        this.#askAgain(store, node, placedBy);
        return;
      case 'unanswered':
        if (node === this.#parts.self) onOwnFailure();
        break;
      case 'busy':
      case 'other-store':
    }
    this.#closeOne();
  }

  /**
   * One of the two nodes has a newer map than the other. If the partition keeps its owners under that map, the question is still
   * valid. It has the same stamp, so nothing is written twice.
   */
  #askAgain(store: number, node: NodeId, placedBy: number): void {
    const { layout, owners } = this.#parts;
    const { key, groups } = this.#options;
    void layout.reached(placedBy + 1).then(() => {
      if (this.#done !== undefined && areSameGroups(groups, owners.groupsOf(key))) this.#ask(store, node);
      this.#closeOne();
    });
  }

  #count(owner: number, response: DoneResponse): void {
    if (this.#responded.includes(owner)) return;
    const state = shownState(owner, response);
    if (state === undefined) return;
    this.#shown.push(state);
    this.#responded.push(owner);
    const { needs, groups } = this.#options;
    if (this.#done !== undefined && hasEnough(needs, groups, (store) => this.#responded.includes(store)))
      this.#end(this.#shown);
  }

  #closeOne(): void {
    this.#open--;
    if (this.#open === 0) this.#end(undefined);
  }

  #end(shown: Shown): void {
    const done = this.#done;
    if (done === undefined) return;
    this.#done = undefined;
    this.#parts.queries.delete(this);
    done(shown);
  }
}

/** Decodes a response. Returns `undefined` if the record, which the sender has checked, was corrupted in transit. */
export function shownState(owner: number, { stamp, floor, record }: DoneResponse): ShownState | undefined {
  try {
    return { owner, stamp, floor, record: record && decodeLinearizableRecord(record, crc32) };
  } catch (error) {
    if (!(error instanceof MalformedError)) throw error;
    return undefined;
  }
}
