/** Decides when a starting node has joined: its peers have answered its first greeting, or its judges have accepted its store. */

import type { NodeId } from '../core/identity.ts';
import type { Env, Timer } from '../env/env.ts';
import type { Logger } from '../observe/log.ts';

export interface JoiningDependencies {
  readonly env: Env;
  readonly log: Logger;
  /** Nodes that have to accept this node's store before it does anything, however long that takes. Usually there are none. */
  readonly judges: ReadonlySet<NodeId>;
  /** What the judges have to find out, as the end of a sentence that begins "this node serves nobody until n1, n2". */
  readonly assessment: string;
}

/** How often a node logs that it is waiting for its judges. */
const judgesToldMs = 60_000;

export class Joining {
  readonly #deps: JoiningDependencies;
  readonly #joined = Promise.withResolvers<void>();
  /** Peers that have not yet answered for the first time. Empty: the node has joined. */
  readonly #awaited = new Set<string>();
  #timer: Timer | undefined;
  #stopped = false;

  constructor(dependencies: JoiningDependencies) {
    this.#deps = dependencies;
  }

  /** Waits for the judges. Without judges it waits for these peers, but no longer than `waitMs`. */
  begin(peers: Iterable<string>, waitMs: number): void {
    const { env, log, judges, assessment } = this.#deps;
    for (const node of judges.size > 0 ? judges : peers) this.#awaited.add(node);
    if (judges.size > 0) {
      const tell = (): void =>
        log.warn(
          { waitingFor: [...this.#awaited] },
          `this node serves nobody until ${[...this.#awaited].join(', ')} ${assessment}`,
        );
      tell();
      this.#timer = env.timers.every(judgesToldMs, tell);
    } else this.#timer = env.timers.after(waitMs, () => this.#join());
    if (this.#awaited.size === 0) this.#join();
  }

  /** Resolves when the node has joined, or stops. */
  get joined(): Promise<void> {
    return this.#joined.promise;
  }

  /** Whether the node has joined. */
  get hasJoined(): boolean {
    return !this.#stopped && this.#timer !== undefined && this.#awaited.size === 0;
  }

  /** Whether judges have to accept this node's store, or had to. */
  get isChecked(): boolean {
    return this.#deps.judges.size > 0;
  }

  /** The peer has answered the first greeting. If there are judges, it has accepted this node's store. */
  answered(node: NodeId): void {
    if (this.#awaited.delete(node) && this.#awaited.size === 0) this.#join();
  }

  /** The node is no longer a member. All members that have not accepted this node's store yet take the place of a judge. */
  left(node: NodeId, notAccepted: readonly NodeId[]): void {
    if (!this.#awaited.has(node)) return;
    if (this.isChecked) for (const other of notAccepted) this.#awaited.add(other);
    this.answered(node);
  }

  stop(): void {
    this.#stopped = true;
    this.#join();
  }

  #join(): void {
    this.#awaited.clear();
    this.#timer?.cancel();
    this.#joined.resolve();
  }
}
