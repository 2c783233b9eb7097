/**
 * Detects peer stores that were rolled back below the file system, for example by restoring a volume or machine snapshot. Such a
 * store can't detect the rollback itself. Other nodes can, because the watermark that the store reports at startup is lower than a
 * watermark that it reported earlier.
 *
 * There are no false positives, because a node announces a watermark only once it's on stable storage. A
 * rollback goes undetected if no running peer has seen the store. It also goes undetected if the store lost
 * only the writes since its last watermark (about 1.5 s of writes).
 */

import type { Hello } from '../gen/kindred/peer/v1/peer.ts';

interface Heard {
  /** The highest watermark that has been reported for this store. */
  greatest: number;
  /**
   * The result of the rollback check for each process, by generation. Each process is checked only once. A second check would
   * compare the process's startup watermark with its own later watermarks, and falsely report a rollback.
   */
  readonly verdicts: Map<number, string | undefined>;
}

/**
 * The maximum number of stores to track. The oldest is evicted first. A cluster has one store per node, plus any replaced stores.
 */
const storesMax = 4_096;

/** The maximum number of processes to track per store. It far exceeds the number of processes that can have frames in flight. */
const openingsMax = 16;

export class StoreWitness {
  readonly #stores = new Map<number, Heard>();

  /**
   * Restores a peer watermark that was recorded before this node restarted. The peer process that reported the watermark is exempt
   * from the rollback check.
   */
  remember(replicaId: number, generation: number, mark: number): void {
    const heard = this.#stores.get(replicaId) ?? { greatest: 0, verdicts: new Map() };
    dropOldest(this.#stores, storesMax);
    this.#stores.set(replicaId, heard);
    heard.greatest = Math.max(heard.greatest, mark);
    dropOldest(heard.verdicts, openingsMax);
    heard.verdicts.set(generation, undefined);
  }

  /** Returns evidence that the sender's store was rolled back, or `undefined` if there is none. */
  setBack(hello: Hello): string | undefined {
    const { replicaId, generation, openedAtMark } = hello;
    let heard = this.#stores.get(replicaId);
    if (heard === undefined) {
      dropOldest(this.#stores, storesMax);
      heard = { greatest: 0, verdicts: new Map() };
      this.#stores.set(replicaId, heard);
    }
    const { greatest, verdicts } = heard;
    // A handshake from a dead process may arrive late, after the restarted peer has announced higher watermarks. To avoid a false
    // positive, check each process only once, against the watermarks that were known when the process was first seen.
    if (verdicts.has(generation)) return verdicts.get(generation);
    const seconds = Math.ceil((greatest - openedAtMark) / 1_000_000);
    // 0 means that the process doesn't report a watermark.
    const verdict =
      openedAtMark === 0 || openedAtMark >= greatest
        ? undefined
        : `the data store of ${hello.nodeId} was rolled back: it opened about ${seconds} s behind the last watermark that it reported`;
    dropOldest(verdicts, openingsMax);
    verdicts.set(generation, verdict);
    heard.greatest = Math.max(greatest, openedAtMark);
    return verdict;
  }

  /** Records a watermark that a peer has reported. */
  heard({ replicaId, generation }: Hello, mark: number): void {
    const heard = this.#stores.get(replicaId);
    if (heard?.verdicts.has(generation) === true && mark > heard.greatest) heard.greatest = mark;
  }
}

function dropOldest(map: Map<number, unknown>, sizeMax: number): void {
  const [oldest] = map.keys();
  if (map.size >= sizeMax && oldest !== undefined) map.delete(oldest);
}
