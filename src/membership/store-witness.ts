/**
 * Detects peer stores that were rolled back below the file system, for example by restoring a volume or machine snapshot. Such a
 * store can't detect the rollback itself. Its peers can, because they have seen a later watermark than the one it had at startup.
 *
 * There are no false positives, because a node announces a watermark only once it's on stable storage. A rollback goes undetected
 * if no running peer has seen the store, or if the store lost only the writes since its last watermark (about 1.5 s of writes).
 */

import type { Hello } from '../gen/kindred/peer/v1/peer.ts';

interface Heard {
  /** The greatest watermark that any process of this store has sent. */
  greatest: number;
  /**
   * The result of the rollback check for each generation. It's never recomputed, because later processes send higher watermarks.
   */
  readonly verdicts: Map<number, string | undefined>;
}

/**
 * The maximum number of stores to track. The oldest is evicted first. A cluster has one store per node, plus any replaced stores.
 */
const storesMax = 4_096;

/** The maximum number of processes to track per store. Far fewer than this can still have frames in flight. */
const openingsMax = 16;

export class StoreWitness {
  readonly #stores = new Map<number, Heard>();

  /**
   * Records a watermark that this node saw before it restarted. The peer process that sent the watermark is exempt from the check.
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
    // A dead process's handshake may arrive after its successor has announced later watermarks. So each process is checked once,
    // against the watermarks that were known when it first appeared.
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
