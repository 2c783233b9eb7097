/**
 * Clients that keep creating counters with a short TTL, and extend each TTL with a touch. After the first TTL has passed, they increment
 * the counters through any node, including one that has missed the touch. They also reset other counters while increments
 * continue. `increments-survive` checks the results.
 */

import { crc32 } from 'node:zlib';
import { mergeRecords } from '../../src/core/causality/record.ts';
import { decodeRecord } from '../../src/core/causality/record-codec.ts';
import type { ConsistencyLevel } from '../../src/core/consistency-level.ts';
import { valuesOf } from '../../src/core/crdt/fields.ts';
import { stateAt } from '../../src/core/crdt/typed-state.ts';
import { sleep } from '../../src/env/async.ts';
import { DeleteRequest, TouchRequest, UpdateRequest } from '../../src/gen/kindred/v1/kv.ts';
import { BlindWrite, Handoff, WriteOutcome } from '../../src/gen/kindred/v1/types.ts';
import { levelMessage } from '../../src/key-value/request-options.ts';
import type { Violation } from '../checkers/history.ts';
import {
  type CounterHistory,
  type IncrementOutcome,
  incrementsSurvive,
  type ResetHistory,
  resetSurvives,
} from '../checkers/increments-survive.ts';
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
const resetsMax = 6;
const overlappingMax = 6;
/** The counters that are reset never expire during a run, so the checker looks at their expiration times. */
const longTtlsMs = [86_400_000, 172_800_000, Number.POSITIVE_INFINITY];
const call = { timeoutMs: 500 };
const stoppedWithinMs = 20_000;

/** Returns the keys that `count` clients may write. */
export function ttlCounterKeys(count = 0): readonly KeyName[] {
  return [...keysOf('ttl-counter', count * countersMax), ...keysOf('reset-counter', count * resetsMax)];
}

export class TtlCounters {
  readonly #deps: WatchersDependencies;
  readonly #count: number;
  readonly #histories: CounterHistory[] = [];
  readonly #resets: ResetHistory[] = [];
  #clockErrorMs = 0;
  #tasks = 0;
  #isStopped = false;

  /** `count` is the number of clients. */
  constructor(dependencies: WatchersDependencies, count = 0) {
    this.#deps = dependencies;
    this.#count = count;
  }

  start(): void {
    const keys = keysOf('ttl-counter', this.#count * countersMax);
    const resetKeys = keysOf('reset-counter', this.#count * resetsMax);
    for (let client = 0; client < this.#count; client++) {
      void this.#run(
        `ttl-counters-${client + 1}`,
        keys.slice(client * countersMax, (client + 1) * countersMax),
        this.#live.bind(this),
      );
      void this.#run(
        `counter-resets-${client + 1}`,
        resetKeys.slice(client * resetsMax, (client + 1) * resetsMax),
        this.#reset.bind(this),
      );
    }
  }

  async stop(): Promise<void> {
    if (this.#count === 0) return;
    const { time } = this.#deps;
    this.#isStopped = true;
    await time.until(() => this.#tasks === 0, time.nowMs + stoppedWithinMs, 'all TTL counters stop');
  }

  end(): readonly Violation[] {
    const { time } = this.#deps;
    const endOf = (name: KeyName) => ({
      ...this.#stored(name),
      clockErrorMs: this.#clockErrorMs,
      atMs: time.nowMs,
    });
    return [
      ...this.#histories.flatMap((history) => incrementsSurvive(history, endOf(history))),
      ...this.#resets.flatMap((history) => resetSurvives(history, endOf(history))),
    ];
  }

  async #run(
    name: string,
    keys: readonly KeyName[],
    story: (key: string, nodes: readonly ClientConnection[], random: SeededRandom) => Promise<void>,
  ): Promise<void> {
    const { cluster, owner, randomFor } = this.#deps;
    const random = randomFor(name);
    const nodes = cluster.connections(name, owner);
    for (const { key } of keys) {
      void story(key, nodes, random);
      if (!(await this.#pause(random.between(200, 800)))) return;
    }
  }

  /** Creates, touches and increments one counter. */
  async #live(key: string, nodes: readonly ClientConnection[], random: SeededRandom): Promise<void> {
    const { plan, time } = this.#deps;
    const createdMs = time.nowMs;
    const history: CounterHistory = { bucket, key, isTouched: false, increments: [] };
    this.#histories.push(history);
    const isCreated = await this.#add(history, random.pick(nodes), random.percent(50) ? 'all' : 'quorum');
    if (!isCreated || !(await this.#pause(random.between(0, 1_000)))) return;
    const isRegional = plan.regions !== undefined;
    const levels: ConsistencyLevel[] = isRegional ? ['quorum', 'local-quorum'] : ['quorum'];
    await this.#touch(history, random.pick(nodes), random.pick([...levels, 'one']));
    levels.push('one', 'one');
    if (!(await this.#pause(createdMs + ttlSeconds * 1_000 - time.nowMs))) return;
    for (let left = laterIncrements; left > 0 && (await this.#pause(random.between(50, 700))); left--)
      await this.#add(history, random.pick(nodes), random.pick(levels));
  }

  /** Creates one counter, deletes it while another node increments it, and then increments it through any node. */
  async #reset(key: string, nodes: readonly ClientConnection[], random: SeededRandom): Promise<void> {
    const name = { bucket, key };
    const [oldTtlMs, newTtlMs] = [random.pick(longTtlsMs), random.pick(longTtlsMs)];
    const request = strictRequestOf(name);
    const add = (node: ClientConnection, ttlMs: number) =>
      this.#increment(node, request, Number.isFinite(ttlMs) ? ttlMs / 1_000 : undefined);
    const created = await add(random.pick(nodes), oldTtlMs);
    if (created !== 'done' || !(await this.#pause(random.between(500, 1_500)))) return;

    const overlapping: IncrementOutcome[] = [];
    const deleter = random.pick(nodes);
    const other = random.pick(nodes.filter((node) => node !== deleter));
    const resetMs = this.#deps.time.nowMs;
    let isDeleting = true;
    const traffic = async (): Promise<void> => {
      while (isDeleting && overlapping.length < overlappingMax) overlapping.push(await add(other, newTtlMs));
    };
    const causality = { $case: 'blind', value: BlindWrite.BLIND_WRITE_OVERWRITE } as const;
    const deleting = deleter
      .delete(DeleteRequest.fromPartial({ ...request, causality }), call)
      .finally(() => {
        isDeleting = false;
      });
    const [deleted] = await this.#counted(Promise.all([deleting, traffic()]));
    if (deleted.kind !== 'answered') return;

    const history: ResetHistory = { ...name, ttlMs: newTtlMs, resetMs, overlapping, later: [] };
    this.#resets.push(history);
    for (let left = random.between(1, 3); left > 0 && (await this.#pause(random.between(0, 200))); left--)
      history.later.push(await add(random.pick(nodes), newTtlMs));
  }

  /** Returns true if a majority acknowledged the increment. */
  async #add(history: CounterHistory, node: ClientConnection, level: ConsistencyLevel): Promise<boolean> {
    const outcome = await this.#increment(node, requestOf(history, level), ttlSeconds);
    const isWeak = outcome === 'done' && level !== 'quorum' && level !== 'all';
    history.increments.push(isWeak ? 'unknown' : outcome);
    return outcome === 'done' && !isWeak;
  }

  async #increment(
    node: ClientConnection,
    request: ReturnType<typeof requestOf>,
    seconds: number | undefined,
  ): Promise<IncrementOutcome> {
    const changes = [{ change: { $case: 'count', value: '1' } } as const];
    const ttl = seconds === undefined ? undefined : { seconds };
    const result = await this.#counted(
      node.update(UpdateRequest.fromPartial({ ...request, changes, ttl }), call),
    );
    if (result.kind === 'answered') return 'done';
    const isRejected = result.detail?.writeOutcome === WriteOutcome.WRITE_OUTCOME_NOT_APPLIED;
    return isRejected ? 'not-applied' : 'unknown';
  }

  async #touch(history: CounterHistory, node: ClientConnection, level: ConsistencyLevel): Promise<void> {
    const expiry = { $case: 'ttl', value: { seconds: touchedSeconds } } as const;
    const request = TouchRequest.fromPartial({ ...requestOf(history, level), expiry });
    const result = await this.#counted(node.touch(request, call));
    history.isTouched = result.kind === 'answered' && result.response.applied;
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

  #stored({ key }: KeyName): { readonly count: number; readonly expiresMs: number } {
    const { cluster, time } = this.#deps;
    const [first, ...others] = cluster
      .observed(bucket, key)
      .replicas.flatMap(({ record }) =>
        record === undefined ? [] : decodeRecord(Buffer.from(record, 'hex'), crc32),
      );
    const merged = first && others.reduce((all, record) => mergeRecords(all, record, 'siblings'), first);
    const state = merged?.state && stateAt(merged.state, epochMicros + time.nowMs * 1_000);
    const expiresMs = ((state?.expiry.expiresAt ?? Number.POSITIVE_INFINITY) - epochMicros) / 1_000;
    return { count: Number(valuesOf(state?.fields ?? [])[0]?.value ?? 0), expiresMs };
  }
}

function keysOf(prefix: string, length: number): readonly KeyName[] {
  return Array.from({ length }, (_, index) => ({ bucket, key: `${prefix}-${index}` }));
}

/** A hint doesn't count toward the quorum, because the deletion must find every acknowledged increment. */
function strictRequestOf(name: KeyName): ReturnType<typeof requestOf> {
  const { key, options } = requestOf(name, 'quorum');
  const strict = { ...options, handoff: Handoff.HANDOFF_STRICT };
  return { key, options: strict };
}

function requestOf({ key }: KeyName, level: ConsistencyLevel) {
  const strength = { $case: 'consistency', value: levelMessage(level) } as const;
  return { key: { bucket, key: Buffer.from(key) }, options: { strength } };
}
