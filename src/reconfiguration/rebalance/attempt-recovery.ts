/** Closes the gap in the request history of a store that has replaced another one, by copying its peers' histories once it has synced. */

import type { NodeContext } from '../../context/node-context.ts';
import { type BackgroundService, TaskGroup } from '../../env/background-service.ts';
import { logFailure } from '../../storage/log-failure.ts';
import { type AttemptCopyDependencies, copyFrom } from './attempt-copy.ts';

export interface AttemptRecoveryDependencies
  extends AttemptCopyDependencies,
    Pick<NodeContext, 'env' | 'log'> {
  readonly storeState: { readonly hasPredecessor: boolean; readonly isComplete: boolean };
}

const intervalMs = 500;

export class AttemptRecovery implements BackgroundService {
  readonly #deps: AttemptRecoveryDependencies;
  readonly #tasks: TaskGroup;
  readonly #copied = new Set<string>();
  /** See `AttemptStore.gapsNoted`. It is set when the copy begins. */
  #gapsNoted: number | undefined;
  #isOver = false;

  constructor(dependencies: AttemptRecoveryDependencies) {
    this.#deps = dependencies;
    this.#tasks = new TaskGroup(dependencies.env.timers, logFailure(dependencies.log, 'copying request IDs'));
  }

  start(): void {
    this.#tasks.every(intervalMs, (signal) => this.#recover(signal));
  }

  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  async #recover(signal: AbortSignal): Promise<void> {
    const { store, layout, storeState } = this.#deps;
    if (this.#isOver || !store.attempts.hasGap || !storeState.hasPredecessor || !storeState.isComplete)
      return;
    this.#gapsNoted ??= store.attempts.gapsNoted;
    for (const source of layout.sharingNodes) {
      if (this.#copied.has(source)) continue;
      const result = await copyFrom(this.#deps, source, signal);
      this.#isOver = result === 'has-gap';
      if (result !== 'copied') return;
      this.#copied.add(source);
    }
    this.#isOver = true;
    if (store.attempts.gapsNoted === this.#gapsNoted) store.attempts.closeGap();
  }
}
