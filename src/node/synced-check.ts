/**
 * The check behind `/readyz?synced`, for platforms such as Kubernetes, where one probe decides both where requests go and whether
 * another node may be stopped. Unlike the strict check, it considers only this node's own store and connections, so the other nodes
 * still pass it when a member is lost.
 */

import { byMachine, machineOf, machinesNamed } from '../core/layout/machines.ts';
import type { Readiness } from '../observe/http.ts';
import { newStoreAlarms } from './store-health.ts';
import type { NodeParts } from './wiring.ts';

export class SyncedCheck {
  readonly #parts: NodeParts;
  /** After this node has met its peers, it keeps passing the check when a peer restarts or moves. That peer fails the check instead. */
  #hasMetPeers = false;

  constructor(parts: NodeParts) {
    this.#parts = parts;
  }

  /** The caller must first run the plain check. */
  run(): Readiness {
    const reason = newStoreAlarms(this.#parts)[0]?.summary ?? this.#unmetPeersReason();
    if (reason !== undefined) return { kind: 'unready', reason };
    return this.#isLastResort() ? { kind: 'ready', isLastResort: true } : { kind: 'ready' };
  }

  #unmetPeersReason(): string | undefined {
    if (this.#hasMetPeers) return undefined;
    const { layout, peers } = this.#parts;
    const remote = layout.others.filter((member) => machineOf(member) !== machineOf(layout.self));
    // The shards of this machine share its network and its DNS, so they can't confirm that a member is down.
    const witnesses = new Set<string>(remote.map(({ id }) => id).filter((id) => peers.isUp(id)));
    // The only other machine may be down, and no third one can confirm it.
    if (witnesses.size === 0 && byMachine(remote).length === 1) return undefined;
    // No verdict reports a peer that rejects handshakes, or whose path drops only large packets.
    const unreached = remote
      .map(({ id }) => id)
      .filter(
        (id) => !peers.isUp(id) && !peers.link(id).hasGoneSilent && peers.link(id).problem?.rejectedAs !== id,
      )
      .filter((id) => !peers.liveness.isUnavailableTo(witnesses, id));
    if (unreached.length > 0)
      return `the node has not reached ${machinesNamed(layout.members, unreached).join(', ')} yet`;
    const unaware = peers.pollUnnoticed();
    // Keep checking while a peer is ignored below, because that peer must reach this node once it recovers.
    this.#hasMetPeers = unaware.length === 0;
    return unnoticedReason(unaware.filter((id) => !this.#reachesNone(id, witnesses)));
  }

  /**
   * Returns true if the peer reports every witness on another machine as failed. Such a peer probably can't open connections, and
   * waiting for it would make every node unready.
   */
  #reachesNone(peer: string, witnesses: ReadonlySet<string>): boolean {
    const { layout, peers } = this.#parts;
    const machine = machineOf(layout.member(peer));
    const others = [...witnesses].filter((id) => machineOf(layout.member(id)) !== machine);
    return others.length > 0 && others.every((id) => peers.liveness.isUnavailableTo(new Set([peer]), id));
  }

  /** Returns true if no other machine has all its shards up, and this is the first of the machines that have any. */
  #isLastResort(): boolean {
    const { layout, peers } = this.#parts;
    const own = machineOf(layout.self);
    if (layout.self.machine === undefined) return false;
    return byMachine(layout.members).every((shards) => {
      const up = shards.filter(({ id }) => peers.isUp(id)).length;
      const name = machineOf(shards[0]);
      return name === own || up === 0 || (up < shards.length && name > own);
    });
  }
}

/** Returns a reason if some peers respond to this process, but send it no requests yet. */
export function unnoticedReason(unaware: readonly string[]): string | undefined {
  return unaware.length === 0 ? undefined : `the node is waiting for ${unaware.join(', ')} to see it as up`;
}
