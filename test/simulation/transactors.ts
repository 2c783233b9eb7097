/**
 * Clients that run transactions, leases, scans and a watch on a few shared keys. They work in bursts that start just before faults,
 * so that few operations produce many conflicts and interrupted commits. Between bursts, leases expire and tombstones are collected.
 */

import { sleep } from '../../src/env/async.ts';
import { WatchRequest } from '../../src/gen/kindred/v1/watch.ts';
import type { Violation } from '../checkers/history.ts';
import { type Content, leaseKey, strictlySerializable } from '../checkers/strictly-serializable.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import { collidingIds } from '../support/transaction-parts.ts';
import { allKeys, type DrawnOperation, dataKeys, drawOperation } from '../workload/transaction-draw.ts';
import { isLinearizable } from './plan/seed-plan.ts';
import { contentOf, maySend, nameOf, range, TransactionCalls, type Write } from './transaction-calls.ts';
import type { WatchersDependencies } from './watchers.ts';
import type { ClientConnection } from './world/client-connection.ts';

const bursts = 7;
const burstOperations = 5;
/** This is more than a coordinator runs at once on one key, so some of the transfers wait in its queue. */
const rushTransfers = 7;
const finishedWithinMs = 90_000;

export class Transactors {
  readonly #deps: WatchersDependencies;
  readonly #random: SeededRandom;
  readonly #calls: TransactionCalls;
  /** Every content that the watch has reported, and the latest one of each key. */
  readonly #watched = { all: new Set<Content>(), latest: new Map<string, Content>() };
  #nodes: readonly ClientConnection[] = [];
  /** The connections for transactions that have only checks. If the plan has roles, they may only read. */
  #readerNodes: readonly ClientConnection[] = [];
  #sharedIds: number[] = [];
  #clients: Promise<unknown> | undefined;
  #watching: Promise<void> | undefined;
  #phase: 'working' | 'finishing writes' | 'reading' | 'waiting for the watch' | 'done' = 'working';

  constructor(dependencies: WatchersDependencies) {
    this.#deps = dependencies;
    this.#random = dependencies.randomFor('transactors');
    this.#calls = new TransactionCalls(dependencies);
  }

  start(): void {
    const { plan, cluster, owner, time } = this.#deps;
    if (plan.transactors === undefined || !plan.clients.some(isLinearizable)) return;
    const random = this.#random;
    this.#nodes = cluster.connections('transactors', owner);
    if (plan.features !== undefined) this.#readerNodes = cluster.connections('checkers', owner, 'reader');
    // Random IDs would never compete for a status record, or fill one with enough receipts to evict any.
    if (random.percent(40)) this.#sharedIds = [...collidingIds];
    const faultsMs = [random.between(0, 8_000), ...plan.faults.map(({ atMs }) => atMs)];
    const startsMs = Array.from(
      { length: bursts },
      (_, at) => time.nowMs + (at === 0 ? 0 : random.pick(faultsMs) - random.between(5, 100)),
    );
    // The cluster adopts the newest storage format soon after the rolling upgrade. See `withRollingUpgrade`.
    if (plan.profile === 'upgrade')
      startsMs.push(...[-1, 1, 4].map((seconds) => time.nowMs + 1_000 * (plan.nodes.length + seconds)));
    startsMs.sort((a, b) => a - b);
    const workers = Array.from({ length: plan.transactors }, () => this.#work(startsMs));
    this.#clients = Promise.all([...workers, this.#rush(startsMs), this.#trickle(startsMs)]);
    // A watch resolves abandoned intents, so most seeds have none.
    if (random.percent(30) || plan.watchers !== undefined) this.#watching = this.#watch();
  }

  async stop(): Promise<void> {
    if (this.#clients === undefined) return;
    const { time } = this.#deps;
    let isFinished = false;
    void this.#finish().then(() => {
      isFinished = true;
    });
    await time.until(
      () => isFinished,
      time.nowMs + finishedWithinMs,
      'all transactors finish',
      () => `they are ${this.#phase}`,
    );
  }

  end(): readonly Violation[] {
    const { history, problems } = this.#calls;
    const committed = history.flatMap(({ op }) =>
      (op.outcome ?? 'applied') === 'applied' ? Object.values(op.writes) : [],
    );
    const dirty = [...this.#watched.all].filter(
      (content) => typeof content === 'string' && !committed.includes(content),
    );
    const messages = [
      ...problems,
      ...dirty.map((text) => `a watch reported ${text}, which was never committed`),
      strictlySerializable(history),
    ];
    const place = {
      checker: 'strictly-serializable',
      bucket: '',
      key: '',
      attempts: [],
      atMs: this.#deps.time.nowMs,
    };
    return messages.flatMap((message) => (message === undefined ? [] : { ...place, message }));
  }

  get #node(): ClientConnection {
    return this.#random.pick(this.#nodes);
  }

  async #work(startsMs: readonly number[]): Promise<void> {
    for (const startMs of startsMs) {
      await this.#sleep(Math.max(0, startMs - this.#deps.time.nowMs));
      for (let left = burstOperations; left > 0 && this.#phase === 'working'; left--) await this.#operate();
    }
  }

  /** Joins some bursts with many transfers at once, most of which go through one node. */
  async #rush(startsMs: readonly number[]): Promise<void> {
    const random = this.#deps.randomFor('transfer rush');
    for (const startMs of startsMs.filter(() => random.percent(20))) {
      await this.#sleep(Math.max(0, startMs - this.#deps.time.nowMs));
      if (this.#phase !== 'working') return;
      const busy = random.pick(this.#nodes);
      const transfers = Array.from({ length: rushTransfers }, () =>
        this.#write(this.#beginTransfer(random), true, random.percent(85) ? busy : undefined),
      );
      await Promise.all(transfers);
    }
  }

  /** In these profiles, few other transactions qualify for the journal, so hardly any entry would need recovery. */
  async #trickle(startsMs: readonly number[]): Promise<void> {
    const { plan, time, randomFor } = this.#deps;
    if (plan.profile !== 'upgrade' && plan.profile !== 'combinations') return;
    if ((plan.rarePaths['entry-abandoned'] ?? 0) === 0) return;
    const random = randomFor('transfer trickle');
    for (const startMs of startsMs) {
      await this.#sleep(Math.max(0, startMs - time.nowMs));
      for (let left = burstOperations; left > 0 && this.#phase === 'working'; left--) {
        await this.#write(this.#beginTransfer(random), true);
        await this.#sleep(random.between(0, 100));
      }
    }
  }

  #beginTransfer(random: SeededRandom): Write {
    const transaction = { checks: [], writes: random.percent(50) ? { m: -1, n: 1 } : { n: -1, m: 1 } };
    return this.#calls.begin(this.#calls.writes.length + 1, { kind: 'transaction', transaction });
  }

  #operate(): Promise<unknown> {
    const [random, calls] = [this.#random, this.#calls];
    if (this.#readerNodes.length > 0 && random.percent(15)) {
      const checks = [1, 2]
        .map(() => random.pick(['a', 'b', 'c']))
        .map((key) => ({ key, is: calls.seen[key] }));
      return calls.check(random.pick(this.#readerNodes), checks);
    }
    if (random.percent(4)) return calls.scan(this.#node);
    if (random.percent(4)) return calls.renewLease(this.#node);
    const decided = calls.writes.filter(({ kind, first }) => kind === 'transaction' && first !== undefined);
    if (decided.length > 0 && random.percent(8)) return calls.send(this.#node, random.pick(decided), 2_000);
    const number = calls.writes.length + 1;
    const draw = (): DrawnOperation => drawOperation(random, `w${number}`, calls.seen);
    let operation = draw();
    // Leases and shared IDs need two-phase commit, so the seeds without shared IDs favor the other transactions.
    const mayUseJournal = operation.kind === 'transaction' && operation.transaction.lease === undefined;
    if (this.#sharedIds.length === 0 && !mayUseJournal) operation = draw();
    if (operation.kind === 'read') return calls.read(this.#node, operation.keys);
    const id = operation.kind === 'transaction' ? this.#sharedIds.pop() : undefined;
    return this.#write(calls.begin(id ?? number, operation), random.percent(50));
  }

  /** Retries until the outcome is known, because unknown outcomes make the checker slow and lenient. */
  async #write(write: Write, acceptsRejection: boolean, firstNode?: ClientConnection): Promise<void> {
    const random = this.#random;
    const node = (): ClientConnection => (write.sends === 0 && firstNode) || this.#node;
    const send = (): Promise<void> => this.#calls.send(node(), write, random.pick([300, 1_500, 5_000]));
    for (;;) {
      await Promise.all(write.kind === 'transaction' && random.percent(10) ? [send(), send()] : [send()]);
      if (write.first !== undefined || write.isForgotten || !maySend(write)) return;
      await this.#sleep(random.between(10, 300));
      if (acceptsRejection && write.sends === write.rejections) return;
    }
  }

  async #watch(): Promise<void> {
    const request = WatchRequest.create({ target: { $case: 'range', value: range }, includeCurrent: true });
    const { all, latest } = this.#watched;
    while (this.#phase !== 'done') {
      await this.#node.watch(request, { timeoutMs: 5_000 }, ({ gap, changes, resumeToken }) => {
        request.resumeToken = resumeToken;
        if (gap) latest.clear();
        for (const { key, state } of changes) {
          all.add(contentOf(state));
          latest.set(nameOf(key), contentOf(state));
        }
      });
      await this.#sleep(200);
    }
  }

  /** Ends the lease, reads all keys, and waits until the watch agrees. */
  async #finish(): Promise<void> {
    const calls = this.#calls;
    this.#phase = 'finishing writes';
    await this.#clients;
    const transaction = { checks: [], writes: { [leaseKey]: undefined } };
    await this.#write(calls.begin(calls.writes.length + 1, { kind: 'transaction', transaction }), false);
    this.#phase = 'reading';
    while (!(await calls.read(this.#node, allKeys))) await this.#sleep(100);
    this.#phase = 'waiting for the watch';
    const isBehind = (key: string): boolean => this.#watched.latest.get(key) !== calls.seen[key];
    while (this.#watching !== undefined && dataKeys.some(isBehind)) await this.#sleep(100);
    this.#phase = 'done';
    await this.#watching;
  }

  #sleep(durationMs: number): Promise<void> {
    return sleep(this.#deps.env.timers, durationMs);
  }
}
