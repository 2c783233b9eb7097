/**
 * Limits the memory of the reads that belong to calls with many keys. A read holds its record while it waits for a majority, and
 * admission control counts only the call, so a few small calls could otherwise exceed the memory budget. A read that has started never
 * waits for a lock, so the queue can't cause a deadlock.
 */

import type { AskedKey } from '../core/cluster-map/voting-stores.ts';
import type { Env } from '../env/env.ts';
import type { KeyOperation } from './key-operation.ts';
import { type QuorumRead, type QuorumReadParts, readQuorum } from './quorum-read.ts';

export interface PacedReadsDependencies extends QuorumReadParts {
  readonly env: Pick<Env, 'clock' | 'timers'>;
}

/** No further read starts while the node's reads hold this much. */
const heldBytesMax = 16 * 2 ** 20;
/** Records up to this size aren't counted, so that ordinary reads don't pay for the limit. */
const smallRecordBytes = 4 * 2 ** 10;

export class PacedReads {
  readonly #deps: PacedReadsDependencies;
  readonly #waiting = new Set<() => void>();
  #heldBytes = 0;
  #isScheduled = false;

  constructor(dependencies: PacedReadsDependencies) {
    this.#deps = dependencies;
  }

  /** Like `readQuorum`, but also resolves with `undefined` if the deadline passes before the read can start. */
  read(key: AskedKey, operation: KeyOperation): Promise<QuorumRead | undefined> {
    if (this.#waiting.size === 0 && this.#heldBytes < heldBytesMax) return this.#start(key, operation);
    return new Promise((resolve, reject) => {
      this.#waiting.add(() => {
        try {
          const isLate = this.#deps.env.clock.monotonicMs() >= operation.deadlineMs;
          resolve(isLate ? undefined : this.#start(key, operation));
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  #start(key: AskedKey, { span }: KeyOperation): Promise<QuorumRead | undefined> {
    const read: Promise<QuorumRead | undefined> = readQuorum(
      this.#deps,
      key,
      undefined,
      span,
      ({ length }) => {
        if (length <= smallRecordBytes) return;
        this.#heldBytes += length;
        const release = (): void => {
          this.#heldBytes -= length;
          this.#resumeLater();
        };
        // The local store can respond before `read` is assigned.
        Promise.resolve()
          .then(() => read)
          .then(release, release);
      },
    );
    return read;
  }

  /** Lets other requests run between two batches of reads, even if those reads need no peer. */
  #resumeLater(): void {
    if (this.#isScheduled || this.#waiting.size === 0) return;
    this.#isScheduled = true;
    this.#deps.env.timers.endOfTick(() => {
      this.#isScheduled = false;
      for (const start of this.#waiting) {
        if (this.#heldBytes >= heldBytesMax) return;
        this.#waiting.delete(start);
        start();
      }
    });
  }
}
