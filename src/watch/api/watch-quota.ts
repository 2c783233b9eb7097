/**
 * Charges a watch's batches to its byte quotas. A watch that has used them up waits instead of failing, because a listing that fails must
 * start over. It drops its batch while it waits, so that it holds none of the memory that other watches need.
 */

import { sleep } from '../../env/async.ts';
import type { Env } from '../../env/env.ts';
import type { CallerRights } from '../../grpc-server/core/caller-rights.ts';
import type { Transfer } from '../watch-memory.ts';

export interface PacedWatch {
  readonly rights: Pick<CallerRights, 'byteWaitMs' | 'moved' | 'describe'>;
  readonly bucket: string;
  readonly signal: AbortSignal;
}

export interface PacedTransfer<Batch> extends Transfer<Batch> {
  /** Returns the key and value bytes to charge for the batch. */
  costOf(batch: Batch): number;
  /** Called about once a second while the watch waits. */
  readonly waiting?: () => void;
}

/** A wait is checked this often, because the quota or this node's share of it may grow. */
const checkMs = 1_000;

export class WatchQuotas {
  readonly #env: Pick<Env, 'clock' | 'timers'>;
  /** The waiting watches of each caller and bucket. They pay one at a time, so that thousands of them don't run up one huge debt. */
  readonly #lines = new Map<string, Set<() => void>>();

  constructor(env: Pick<Env, 'clock' | 'timers'>) {
    this.#env = env;
  }

  /** Passes `transfer` to `run`. If the quota is used up, waits and then does so again. */
  async transfer<Batch>(
    watch: PacedWatch,
    transfer: PacedTransfer<Batch>,
    run: (transfer: Transfer<Batch>) => Promise<void>,
  ): Promise<void> {
    const { rights, bucket } = watch;
    let paidBytes = 0;
    const send = async (batch: Batch): Promise<void> => {
      const bytes = transfer.costOf(batch);
      if (bytes > 0 && paidBytes === 0 && this.#mustWait(watch)) {
        paidBytes = bytes;
        return;
      }
      if (bytes > paidBytes) rights.moved(bucket, bytes - paidBytes);
      await transfer.send(batch);
    };
    await run({ ...transfer, send });
    if (paidBytes === 0) return;
    await this.#pay(watch, paidBytes, transfer.waiting);
    if (!watch.signal.aborted) await run({ ...transfer, send });
  }

  #mustWait(watch: PacedWatch): boolean {
    return (
      watch.rights.byteWaitMs(watch.bucket) > 0 || (this.#lines.size > 0 && this.#lines.has(lineOf(watch)))
    );
  }

  /** Waits only for the debt that exists at the watch's turn. Otherwise, a steady stream of requests could starve it. */
  async #pay(watch: PacedWatch, bytes: number, waiting?: () => void): Promise<void> {
    const { clock, timers } = this.#env;
    const { rights, bucket, signal } = watch;
    const name = lineOf(watch);
    const line = this.#lines.get(name) ?? new Set();
    const turn = new AbortController();
    const wake = (): void => turn.abort();
    this.#lines.set(name, line.add(wake));
    signal.addEventListener('abort', wake);
    if (line.size === 1 || signal.aborted) wake();
    for (; !turn.signal.aborted; waiting?.()) await sleep(timers, checkMs, turn.signal);
    let untilMs = Number.POSITIVE_INFINITY;
    for (; !signal.aborted; waiting?.()) {
      const nowMs = clock.monotonicMs();
      untilMs = Math.min(untilMs, nowMs + rights.byteWaitMs(bucket));
      if (untilMs <= nowMs) break;
      await sleep(timers, Math.min(checkMs, untilMs - nowMs), signal);
    }
    if (!signal.aborted) rights.moved(bucket, bytes);
    signal.removeEventListener('abort', wake);
    const [first, next] = line;
    line.delete(wake);
    if (line.size === 0) this.#lines.delete(name);
    else if (first === wake) next?.();
  }
}

function lineOf({ rights, bucket }: PacedWatch): string {
  return `${bucket} ${rights.describe().identity}`;
}
