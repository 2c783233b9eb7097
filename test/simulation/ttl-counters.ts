/**
 * Clients that keep creating counters with a short TTL, and extend each TTL with a touch. After the first TTL has passed, they increment
 * the counters through any node, including one that has missed the touch. `increments-survive` checks the results.
 */

import { crc32 } from 'node:zlib';
import { hasLiveState, mergeRecords } from '../../src/core/causality/record.ts';
import { decodeRecord } from '../../src/core/causality/record-codec.ts';
import type { ConsistencyLevel } from '../../src/core/consistency-level.ts';
import { valuesOf } from '../../src/core/crdt/fields.ts';
import { sleep } from '../../src/env/async.ts';
import { TouchRequest, UpdateRequest } from '../../src/gen/kindred/v1/kv.ts';
import { WriteOutcome } from '../../src/gen/kindred/v1/types.ts';
import { levelMessage } from '../../src/key-value/request-options.ts';
import type { Violation } from '../checkers/history.ts';
import { type CounterHistory, incrementsSurvive } from '../checkers/increments-survive.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import { epochMicros } from './kernel/simulated-clock.ts';
import type { KeyName } from './plan/seed-plan.ts';
import type { WatchersDependencies } from './watchers.ts';
import type { ClientConnection } from './world/client-connection.ts';

const bucket = 'default';
const countersMax = 24;
const ttlSeconds = 2;
const touchedSeconds = 86_400;
const laterIncrements = 4;
const call = { timeoutMs: 500 };
const stoppedWithinMs = 20_000;

/** Returns the keys that `count` clients may write. */
export function ttlCounterKeys(count = 0): readonly KeyName[] {
  return Array.from({ length: count * countersMax }, (_, index) => ({ bucket, key: `ttl-counter-${index}` }));
}

export class TtlCounters {
  readonly #deps: WatchersDependencies;
  readonly #count: number;
  readonly #histories: CounterHistory[] = [];
  #clockErrorMs = 0;
  #tasks = 0;
  #isStopped = false;

  /** `count` is the number of clients. */
  constructor(dependencies: WatchersDependencies, count = 0) {
    this.#deps = dependencies;
    this.#count = count;
  }

  start(): void {
    const keys = ttlCounterKeys(this.#count);
    for (let client = 0; client < this.#count; client++)
      void this.#run(
        `ttl-counters-${client + 1}`,
        keys.slice(client * countersMax, (client + 1) * countersMax),
      );
  }

  async stop(): Promise<void> {
    if (this.#count === 0) return;
    const { time } = this.#deps;
    this.#isStopped = true;
    await time.until(() => this.#tasks === 0, time.nowMs + stoppedWithinMs, 'all TTL counters stop');
  }

  end(): readonly Violation[] {
    const { plan, time } = this.#deps;
    // A store that lost its data can form a quorum with a replica that missed the touch, and that quorum confirms the expiry.
    const mayForgetTouch = plan.faults.some(({ kind }) => kind === 'wipe' || kind === 'restore');
    return this.#histories.flatMap((history) =>
      incrementsSurvive(mayForgetTouch ? { ...history, touchedMs: Number.POSITIVE_INFINITY } : history, {
        count: this.#countOf(history),
        clockErrorMs: this.#clockErrorMs,
        atMs: time.nowMs,
      }),
    );
  }

  async #run(name: string, keys: readonly KeyName[]): Promise<void> {
    const { cluster, owner, randomFor } = this.#deps;
    const random = randomFor(name);
    const nodes = cluster.connections(name, owner);
    for (const { key } of keys) {
      void this.#live(key, nodes, random);
      if (!(await this.#pause(random.between(200, 800)))) return;
    }
  }

  /** Creates, touches and increments one counter. */
  async #live(key: string, nodes: readonly ClientConnection[], random: SeededRandom): Promise<void> {
    const { plan, time } = this.#deps;
    const history: CounterHistory = {
      bucket,
      key,
      createdMs: time.nowMs,
      ttlMs: ttlSeconds * 1_000,
      touchedMs: Number.POSITIVE_INFINITY,
      increments: [],
    };
    this.#histories.push(history);
    const isEverywhere = random.percent(50);
    const isCreated = await this.#add(history, random.pick(nodes), isEverywhere ? 'all' : 'quorum');
    if (!isCreated || !(await this.#pause(random.between(0, 1_000)))) return;
    const isRegional = plan.regions !== undefined;
    const levels: ConsistencyLevel[] = isRegional ? ['quorum', 'local-quorum'] : ['quorum'];
    await this.#touch(history, random.pick(nodes), random.pick([...levels, 'one']));
    // At ONE, a replica that has never seen the counter may create it again without asking the others, which is a known limitation.
    if (isEverywhere) levels.push('one', 'one');
    if (!(await this.#pause(history.createdMs + history.ttlMs - time.nowMs))) return;
    for (let left = laterIncrements; left > 0 && (await this.#pause(random.between(50, 700))); left--)
      await this.#add(history, random.pick(nodes), random.pick(levels));
  }

  /** Returns true if a majority acknowledged the increment. */
  async #add(history: CounterHistory, node: ClientConnection, level: ConsistencyLevel): Promise<boolean> {
    const changes = [{ change: { $case: 'count', value: '1' } } as const];
    const request = { ...requestOf(history, level), changes, ttl: { seconds: ttlSeconds } };
    const result = await this.#counted(node.update(UpdateRequest.fromPartial(request), call));
    const isDone = result.kind === 'answered' && (level === 'quorum' || level === 'all');
    const isRejected =
      result.kind === 'failed' && result.detail?.writeOutcome === WriteOutcome.WRITE_OUTCOME_NOT_APPLIED;
    history.increments.push(isDone ? 'done' : isRejected ? 'not-applied' : 'unknown');
    return isDone;
  }

  async #touch(history: CounterHistory, node: ClientConnection, level: ConsistencyLevel): Promise<void> {
    const expiry = { $case: 'ttl', value: { seconds: touchedSeconds } } as const;
    const request = TouchRequest.fromPartial({ ...requestOf(history, level), expiry });
    const result = await this.#counted(node.touch(request, call));
    if (result.kind === 'answered' && result.response.applied) history.touchedMs = this.#deps.time.nowMs;
  }

  async #counted<Result>(work: Promise<Result>): Promise<Result> {
    this.#tasks++;
    const result = await work;
    this.#tasks--;
    // The cluster forgets the clock errors once the faults have ended.
    this.#clockErrorMs = Math.max(this.#clockErrorMs, this.#deps.cluster.clockErrorMsMax);
    return result;
  }

  /** Returns false if the clients have been stopped. */
  async #pause(durationMs: number): Promise<boolean> {
    await sleep(this.#deps.env.timers, Math.max(0, durationMs));
    return !this.#isStopped;
  }

  #countOf({ key }: CounterHistory): number {
    const { cluster, time } = this.#deps;
    const [first, ...others] = cluster
      .observed(bucket, key)
      .replicas.flatMap(({ record }) =>
        record === undefined ? [] : decodeRecord(Buffer.from(record, 'hex'), crc32),
      );
    const merged = first && others.reduce((all, record) => mergeRecords(all, record, 'siblings'), first);
    if (!hasLiveState(merged, epochMicros + time.nowMs * 1_000)) return 0;
    return Number(valuesOf(merged?.state?.fields ?? [])[0]?.value);
  }
}

function requestOf({ key }: KeyName, level: ConsistencyLevel) {
  const strength = { $case: 'consistency', value: levelMessage(level) } as const;
  return { key: { bucket, key: Buffer.from(key) }, options: { strength } };
}
