/**
 * Brings a store that takes the place of a lost one up to date, so that it gets its vote soon (store-catch-up.ts).
 *
 * An empty store first copies its linearizable keys in blocks, because comparisons would fetch them one by one. It promises nothing
 * meanwhile: after a promise it would have to refuse all older records of the partition, and their leader would have to write each
 * of them again. Like any owner that does not answer, it only leaves the decisions to the others.
 *
 * The copy does not have to be complete. Comparisons follow, and only they count.
 */

import type { NodeId } from '../core/identity.ts';
import type { Env, Timer } from '../env/env.ts';

export interface StoreRebuildDependencies {
  readonly env: Pick<Env, 'timers'>;
  /** Whether the present map names this store as the successor of a lost one. */
  readonly isAwaitingVote: () => boolean;
  /** Copies the linearizable keys that this node owns, or goes on with that. Resolves with whether all are there. */
  readonly copy: (isStopped: () => boolean) => Promise<boolean>;
  /** The nodes with which a comparison is still needed. */
  readonly uncompared: () => readonly NodeId[];
  readonly compareSoon: (node: NodeId) => void;
  readonly onError: (error: unknown) => void;
}

/** How often comparisons that are still needed are brought forward. */
const compareEveryMs = 1_000;
/** A new map or a broken connection ends an attempt to copy. An owner that stays away must not keep the store from voting. */
const attemptsMax = 8;
const retryMs = 500;

export class StoreRebuild {
  readonly #deps: StoreRebuildDependencies;
  /** Whether the store was empty at the start, and its attempts to copy have not ended. */
  #isCopyDue: boolean;
  #copying: Promise<void> | undefined;
  #timer: Timer | undefined;
  #state: 'made' | 'started' | 'stopped' = 'made';

  constructor(dependencies: StoreRebuildDependencies, { isEmpty }: { readonly isEmpty: boolean }) {
    this.#deps = dependencies;
    this.#isCopyDue = isEmpty;
  }

  /** While this is true, the store must neither vote nor be compared with. */
  get isCopying(): boolean {
    return this.#isCopyDue && this.#deps.isAwaitingVote();
  }

  start(): void {
    if (this.#state === 'made') this.#state = 'started';
    this.layoutChanged();
  }

  /** Begins or ends what the present map asks for. */
  layoutChanged(): void {
    const { env, isAwaitingVote } = this.#deps;
    this.#timer?.cancel();
    if (this.#state !== 'started' || !isAwaitingVote()) return;
    this.#timer = env.timers.every(compareEveryMs, () => this.#compareSoon());
    if (this.#isCopyDue) this.#copying ??= this.#copy();
  }

  /** Resolves when the copying has ended. */
  async stop(): Promise<void> {
    this.#state = 'stopped';
    this.#timer?.cancel();
    await this.#copying;
  }

  async #copy(): Promise<void> {
    await this.#attempts().catch(this.#deps.onError);
    this.#isCopyDue = false;
    this.#compareSoon();
  }

  async #attempts(): Promise<void> {
    const { env, copy, isAwaitingVote } = this.#deps;
    const isStopped = (): boolean => this.#state === 'stopped' || !isAwaitingVote();
    for (let attempt = 0; attempt < attemptsMax && !isStopped(); attempt++) {
      // The first attempt also uses a timer, so that it does not delay the adoption of the map, which clients wait for.
      await new Promise<void>((resolve) => env.timers.after(attempt === 0 ? 0 : retryMs, resolve));
      if (isStopped() || (await copy(isStopped))) return;
    }
  }

  #compareSoon(): void {
    const { uncompared, compareSoon, isAwaitingVote } = this.#deps;
    if (this.#isCopyDue || !isAwaitingVote()) return;
    for (const node of uncompared()) compareSoon(node);
  }
}
