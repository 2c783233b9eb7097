/**
 * A model of transactions and leases on top of per-key Paxos. Clients retry with the same request ID, and sometimes give up. Every
 * history must be strictly serializable, and every key must become readable once the faults stop.
 *
 * A deletion of the lease key stands for its expiry. The simulator covers what the model leaves out: clocks, receipt eviction, scans,
 * watches, tombstone collection, lost disks and membership changes.
 */

import {
  type Content,
  leaseKey,
  readOf,
  strictlySerializable,
  type TransactionHistory,
} from '../../checkers/strictly-serializable.ts';
import { allKeys, type DrawnOperation, drawOperation } from '../../workload/transaction-draw.ts';
import { Coordinator, type Request } from './coordinator.ts';
import { Leaders } from './leaders.ts';
import type { TransactionBug } from './transaction-bugs.ts';
import { type Task, World } from './world.ts';

const faultyMsMax = 4_000;
const runMsMax = 30_000;

/** Returns the violation, if any. */
export function runTransactionModel(
  seed: number,
  bug?: TransactionBug,
  trace?: (line: string) => void,
): string | undefined {
  const world = new World(seed, bug);
  const clients = new Clients(world);
  let isDone = false;
  world.spawn(world.outside, clients.run(), () => {
    isDone = true;
  });
  while (!isDone && world.nowMs < runMsMax) {
    world.isFaulty &&= world.nowMs < faultyMsMax;
    world.tick();
  }
  if (!isDone) return 'no progress after the faults stopped';
  const violation = strictlySerializable(clients.history);
  if (violation !== undefined) trace?.(violation);
  return violation && 'not strictly serializable';
}

class Clients {
  readonly history: TransactionHistory = [];
  readonly #world: World;
  readonly #leaders: Leaders;
  readonly #slots: number;
  readonly #seen: Record<string, Content> = {};
  #requests = 0;

  constructor(world: World) {
    this.#world = world;
    this.#leaders = new Leaders(world);
    this.#slots = world.random.pick([4, 16, 32]);
  }

  *run(): Task<void> {
    const world = this.#world;
    yield* world.all(
      world.outside,
      Array.from({ length: 4 }, () => this.#work()),
    );
    world.isFaulty = false;
    yield* world.sleep(1_500);
    for (const key of allKeys) yield* this.#read([key]);
    // The reads have resolved every intent, so finishing the decisions of crashed coordinators must change nothing.
    const coordinator = new Coordinator(world, this.#leaders, world.outside, 0);
    for (let slot = 0; slot < this.#slots; slot++)
      for (const decision of (yield* this.#leaders.status(world.outside, slot)).decisions)
        yield* coordinator.finish(slot, decision);
    yield* this.#read(allKeys);
  }

  *#work(): Task<void> {
    const { random, bug } = this.#world;
    for (let left = 8; left > 0; left--) {
      // The planted batch has no leases.
      if (bug === 'one-batch-per-group') this.#seen[leaseKey] = undefined;
      const operation = drawOperation(random, `w${this.#requests + 1}`, this.#seen);
      yield* operation.kind === 'read' ? this.#read(operation.keys) : this.#write(operation);
      yield* this.#world.sleep(random.between(1, 20));
    }
  }

  *#read(keys: readonly string[]): Task<void> {
    const callMs = this.#world.nowMs;
    const request = { ...this.#nextId(), keys, checks: [], writes: {} };
    const states = yield* this.#retry((coordinator) => coordinator.read(request));
    if (states === undefined) return;
    const contents = Object.fromEntries(keys.map((key, at) => [key, states[at]?.content]));
    Object.assign(this.#seen, contents);
    this.history.push({ op: readOf(contents), callMs, returnMs: this.#world.nowMs });
  }

  *#write({ kind, transaction }: Exclude<DrawnOperation, { readonly kind: 'read' }>): Task<void> {
    const callMs = this.#world.nowMs;
    const keys = [
      ...new Set([...transaction.checks.map(({ key }) => key), ...Object.keys(transaction.writes)]),
    ];
    const request = { ...transaction, ...this.#nextId(), keys };
    const outcome = yield* this.#retry((coordinator) =>
      kind === 'single' ? coordinator.write(request) : coordinator.transact(request),
    );
    if (outcome === 'applied') Object.assign(this.#seen, transaction.writes);
    const returnMs = outcome === undefined ? Number.POSITIVE_INFINITY : this.#world.nowMs;
    this.history.push({ op: { ...transaction, outcome }, callMs, returnMs });
  }

  #nextId(): Pick<Request, 'id' | 'slot'> {
    const id = ++this.#requests;
    return { id, slot: id % this.#slots };
  }

  *#retry<Response>(
    serve: (coordinator: Coordinator) => Task<Response | undefined>,
  ): Task<Response | undefined> {
    const world = this.#world;
    const { random, outside, nodes } = world;
    for (;;) {
      const timeoutMs = world.isFaulty ? random.pick([60, 400, 900]) : 5_000;
      const response = yield* world.call(outside, random.pick(nodes), timeoutMs, (node) =>
        serve(new Coordinator(world, this.#leaders, node, timeoutMs)),
      );
      if (response !== undefined || (world.isFaulty && random.percent(5))) return response;
    }
  }
}
