/** Three nodes that crash, and a network that loses, duplicates and delays messages. Tasks are generators that run in virtual time. */

import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import type { TransactionBug } from './transaction-bugs.ts';

/** A task yields a function that arranges for the task to be woken. Only the first wake-up counts. */
export type Task<Result> = Generator<(wake: (value?: unknown) => void) => void, Result, unknown>;

export class ModelNode {
  isUp = true;
  /** A crash replaces this object, which ends the node's tasks and terms. */
  process: object = {};
}

type Fault = 'loss' | 'duplicate' | 'delay' | 'crash' | 'election';

export class World {
  readonly random: SeededRandom;
  readonly bug: TransactionBug | undefined;
  readonly nodes: readonly ModelNode[] = [new ModelNode(), new ModelNode(), new ModelNode()];
  /** The clients run here. */
  readonly outside: ModelNode = new ModelNode();
  nowMs = 0;
  isFaulty = true;
  readonly #percents: Readonly<Record<Fault, number>>;
  readonly #calendar = new Map<number, (() => void)[]>();

  constructor(seed: number, bug: TransactionBug | undefined) {
    const random = new SeededRandom(seed);
    this.random = random;
    this.bug = bug;
    this.#percents = {
      loss: random.pick([0, 2, 8]),
      duplicate: random.pick([0, 3, 10]),
      delay: random.pick([0, 2, 6]),
      crash: random.pick([0, 10, 30]),
      election: random.pick([0, 2, 10]),
    };
  }

  fails(fault: Fault): boolean {
    return this.isFaulty && this.random.percent(this.#percents[fault]);
  }

  /** Runs one millisecond. */
  tick(): void {
    for (const act of this.#calendar.get(this.nowMs) ?? []) act();
    this.#calendar.delete(this.nowMs++);
    if (this.nowMs % 40 !== 0) return;
    const node = this.random.pick(this.nodes);
    if (!node.isUp || !this.fails('crash')) return;
    node.isUp = false;
    node.process = {};
    this.#after(this.random.between(1, 60), () => {
      node.isUp = true;
    });
  }

  spawn<Result>(node: ModelNode, task: Task<Result>, done?: (result: Result) => void): void {
    const { process } = node;
    const resume = (input?: unknown): void => {
      if (node.process !== process) return;
      const step = task.next(input);
      let isWoken = false;
      if (step.done) done?.(step.value);
      else
        step.value((value) => {
          if (isWoken) return;
          isWoken = true;
          resume(value);
        });
    };
    resume();
  }

  *sleep(durationMs: number): Task<void> {
    yield (wake) => this.#after(durationMs, wake);
  }

  /** Runs at least one task concurrently. */
  all<Result>(node: ModelNode, tasks: readonly Task<Result>[]): Task<Result[]> {
    const results: Result[] = [];
    let left = tasks.length;
    return suspend((wake) => {
      for (const [at, task] of tasks.entries())
        this.spawn(node, task, (result) => {
          results[at] = result;
          if (--left === 0) wake(results);
        });
    });
  }

  /** Runs a task on another node. Returns `undefined` after a timeout. */
  call<Result>(
    from: ModelNode,
    to: ModelNode,
    timeoutMs: number,
    task: (node: ModelNode) => Task<Result>,
  ): Task<Result | undefined> {
    return suspend((wake) => {
      this.#send(to, () => this.spawn(to, task(to), (result) => this.#send(from, () => wake(result))));
      this.#after(timeoutMs, () => wake(undefined));
    });
  }

  /** Returns the first two replies, or `undefined` after a timeout. A node rejects the request by returning `undefined`. */
  majority<Reply>(
    from: ModelNode,
    ask: (node: ModelNode) => Reply | undefined,
  ): Task<[Reply, Reply] | undefined> {
    const replies = new Map<ModelNode, Reply>();
    return suspend((wake) => {
      for (const node of this.nodes)
        this.#send(node, () => {
          const reply = ask(node);
          if (reply === undefined) return;
          this.#send(from, () => {
            if (replies.set(node, reply).size === 2) wake([...replies.values()] as [Reply, Reply]);
          });
        });
      this.#after(12, () => wake(undefined));
    });
  }

  #send(to: ModelNode, deliver: () => void): void {
    for (let copies = this.fails('duplicate') ? 2 : 1; copies > 0; copies--) {
      const delayMs = this.random.between(1, copies > 1 || this.fails('delay') ? 150 : 3);
      if (!this.fails('loss')) this.#after(delayMs, () => to.isUp && deliver());
    }
  }

  #after(delayMs: number, act: () => void): void {
    const atMs = this.nowMs + delayMs;
    this.#calendar.set(atMs, [...(this.#calendar.get(atMs) ?? []), act]);
  }
}

function* suspend<Result>(arrange: (wake: (result: Result) => void) => void): Task<Result> {
  return (yield arrange) as Result;
}
