/** Measures how long the running time of each peer's store was stopped, which only another node can do. See storage/core/downtimes.ts. */

import { driftMicrosPerMs } from '../../core/causality/cluster-time.ts';

interface Reading {
  readonly storedMs: number;
  readonly nowMs: number;
}

interface Heard extends Reading {
  /** The monotonic time at which the reading arrived. */
  readonly atMs: number;
}

interface Peer {
  readonly replicaId: number;
  readonly last: Heard;
  readonly beforeStop: Heard | undefined;
}

/** A reading that is behind by less than this was probably just delayed. */
const stopMsMin = 250;

export class DowntimeWitness {
  readonly #peers = new Map<string, Peer>();

  /**
   * Takes the reading in a heartbeat. If the store has stopped since its last one, returns what that one would show now. The response to a
   * handshake repeats the result, because the previous connection may have lost it.
   */
  heard(
    { nodeId, replicaId }: { readonly nodeId: string; readonly replicaId: number },
    reading: Reading,
    isHandshake: boolean,
    atMs: number,
  ): Reading | undefined {
    const found = this.#peers.get(nodeId);
    const known = found?.replicaId === replicaId ? found : undefined;
    const hasStopped = known !== undefined && advanced(known.last, atMs).nowMs - reading.nowMs >= stopMsMin;
    const beforeStop = hasStopped ? known.last : known?.beforeStop;
    // A process that has just started has nothing on stable storage yet.
    const storedMs = Math.max(reading.storedMs, known?.last.storedMs ?? 0);
    this.#peers.set(nodeId, { replicaId, last: { storedMs, nowMs: reading.nowMs, atMs }, beforeStop });
    return beforeStop !== undefined && (hasStopped || isHandshake) ? advanced(beforeStop, atMs) : undefined;
  }

  forget(node: string): void {
    this.#peers.delete(node);
  }
}

function advanced({ storedMs, nowMs, atMs }: Heard, toMs: number): Reading {
  return { storedMs, nowMs: nowMs + Math.floor((toMs - atMs) * (1 - driftMicrosPerMs / 1_000)) };
}
