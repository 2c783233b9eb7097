/**
 * Handshakes in the tombstone model. Before two stores exchange data, each checks whether the other may rejoin in its current
 * state. An outdated store restarts with an empty disk, and a rolled-back store takes a new ID.
 */

import type { HandshakeStore, StoreProcess } from '../../src/core/store-process.ts';
import { stillHolds } from '../../src/repair/core/peer-exchanges.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import type { CollectionRules } from './collection-rules.ts';
import { type Disk, isEarlier, type Node, names, pair } from './collection-stores.ts';

export interface StoreHandshakesDependencies {
  readonly nodes: readonly Node[];
  readonly random: SeededRandom;
  readonly rules: CollectionRules;
  readonly trace: ((line: string) => void) | undefined;
  readonly nowMs: () => number;
  /** Cancels any work that peers started with the node's previous process. */
  readonly onStart: (node: Node) => void;
}

export class StoreHandshakes {
  outdated = 0;
  readonly #deps: StoreHandshakesDependencies;
  readonly #cut = new Set<string>();
  #ids = 100;
  #generations = 0;

  constructor(dependencies: StoreHandshakesDependencies) {
    this.#deps = dependencies;
  }

  runs(node: Node): boolean {
    return node.up && this.#deps.nowMs() >= node.stillUntilMs;
  }

  /** Records the peer's latest watermark on the node. */
  hear(node: Node, peer: Node): void {
    if (peer === node || !this.talk(node, peer)) return;
    node.heard.set(peer.index, { process: peer.process, mark: peer.disk.mark });
  }

  cutOrHeal(one: Node, other: Node): void {
    const name = pair(one, other);
    if (this.#cut.has(name)) this.#cut.delete(name);
    else if (one !== other) this.#cut.add(name);
  }

  healAll(): void {
    this.#cut.clear();
  }

  emptyDisk(): Disk {
    return {
      replica: ++this.#ids,
      former: undefined,
      born: Number.POSITIVE_INFINITY,
      mark: 0,
      runningMs: 0,
      epoch: 0,
      record: undefined,
      entry: undefined,
      comparisons: new Map(),
      fences: new Map(),
      hints: [],
      collectedMark: 0,
    };
  }

  newProcess(disk: Disk): StoreProcess {
    return { replicaId: disk.replica, generation: ++this.#generations, openedAtMark: disk.mark };
  }

  start(node: Node): void {
    node.up = true;
    node.stillUntilMs = 0;
    node.friends.clear();
    node.latest.clear();
    node.heard.clear();
    for (const other of this.#deps.nodes) other.friends.delete(node.index);
    this.#deps.onStart(node);
    node.process = this.newProcess(node.disk);
    let latestMs = 0;
    for (const [peer, kept] of node.disk.comparisons) {
      const last = kept.maturing.at(-1) ?? kept.relied.at(-1);
      if (last !== undefined) {
        node.latest.set(peer, last);
        node.heard.set(peer, { process: last.process, mark: last.peerMark });
      }
      for (const each of kept.maturing) latestMs = Math.max(latestMs, each.endedAtMs, each.ownMarkAtMs);
      for (const each of kept.relied) latestMs = Math.max(latestMs, each.reliedAtMs);
    }
    node.disk.runningMs = Math.max(node.disk.runningMs - this.#deps.random.below(20), latestMs);
  }

  #handshake(node: Node): HandshakeStore {
    const { former } = node.disk;
    return { ...node.process, formerReplicaId: former?.replicaId ?? 0, formerMark: former?.mark ?? 0 };
  }

  /** Returns true if the two nodes can exchange data. The first contact performs the handshake, in which each checks the other. */
  talk(one: Node, other: Node): boolean {
    if (!this.runs(one) || !this.runs(other) || this.#cut.has(pair(one, other))) return false;
    if (!one.friends.has(other.index) || !other.friends.has(one.index)) {
      if (!this.#check(one, other) || !this.#check(other, one)) return false;
      one.friends.add(other.index);
      other.friends.add(one.index);
      for (const node of [one, other]) {
        if (node.friends.size < 2) continue;
        node.disk.former = undefined;
        node.unproven = false;
      }
    }
    if (!this.#deps.rules.waitsForValidation) return true;
    return one.disk.former === undefined && other.disk.former === undefined;
  }

  /** Validates the handshake of `node` on `check`. If the handshake is rejected, restarts `node` and returns false. */
  #check(check: Node, node: Node): boolean {
    const handshake = this.#handshake(node);
    const relied = check.disk.comparisons.get(node.index)?.relied.at(-1);
    const ofNode = relied === undefined ? undefined : { process: relied.process, mark: relied.peerMark };
    if (this.#deps.rules.outdated(handshake, (id) => check.disk.fences.get(id), ofNode)) {
      this.#deps.trace?.(
        `${names[check.index]} finds ${names[node.index]} outdated: it restarts with an empty disk`,
      );
      this.outdated++;
      node.disk = this.emptyDisk();
      node.older = [];
      this.start(node);
      return false;
    }
    const heard = check.heard.get(node.index);
    const known = check.disk.comparisons.get(node.index)?.maturing.at(-1);
    const isSetBack =
      (heard !== undefined && isEarlier(handshake, heard.process, heard.mark)) ||
      (known !== undefined && isEarlier(handshake, known.process, known.peerMark));
    if (isSetBack) {
      this.#deps.trace?.(`${names[check.index]} finds ${names[node.index]} rolled back: it takes a new ID`);
      this.takeNewId(node);
      this.start(node);
      return false;
    }
    const latest = check.latest.get(node.index);
    const { stillValid } = this.#deps.rules;
    if (latest !== undefined && !stillHolds(latest, handshake)) {
      const asKept = { maturing: [{ ...latest, ownMark: 0, ownMarkAtMs: 0 }], relied: [] };
      if (stillValid(asKept, handshake).maturing.length === 0) check.latest.delete(node.index);
    }
    const kept = check.disk.comparisons.get(node.index);
    if (kept !== undefined) check.disk.comparisons.set(node.index, stillValid(kept, handshake));
    return true;
  }

  takeNewId(node: Node): void {
    node.disk.former ??= { replicaId: node.disk.replica, mark: node.disk.mark };
    node.disk.replica = ++this.#ids;
  }
}
