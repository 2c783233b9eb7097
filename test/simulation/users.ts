/** The programs of the profile `users`. They call the real TypeScript client, and `behaves-like-a-map` checks what they see. */

import type { Client } from '../../clients/typescript/src/client.ts';
import { sleep } from '../../src/env/async.ts';
import type { Env } from '../../src/env/env.ts';
import { behavesLikeAMap, callText } from '../checkers/behaves-like-a-map.ts';
import type { Violation } from '../checkers/history.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import { copyKey } from '../workload/copy-key.ts';
import type { ExportingTransport } from '../workload/exporter.ts';
import { type KeyType, TypedKey } from '../workload/typed-key.ts';
import { conflictPolicyOf, isLinearizableBucket, linearizableBucket } from '../workload/workload-buckets.ts';
import type { SeedPlan, UsersPlan } from './plan/seed-plan.ts';
import type { RunCounts } from './seed-result.ts';
import type { VirtualTime } from './virtual-time.ts';
import type { ClientLibrary } from './world/client-library.ts';
import type { Cluster } from './world/cluster.ts';
import { defaultPorts } from './world/node-config.ts';
import { keyPrefix } from './world/simulated-disk.ts';

export interface UsersDependencies {
  readonly plan: SeedPlan;
  readonly libraries: readonly ClientLibrary[];
  readonly cluster: Cluster;
  /** Returns a connection to a node that is up. */
  readonly operator: () => ExportingTransport;
  readonly env: Env;
  readonly time: VirtualTime;
  readonly random: SeededRandom;
  /** True until all membership changes have finished. */
  readonly isChanging: () => boolean;
}

const buckets = ['default', 'lww', linearizableBucket.name];
const shortMs = 1_000;
const sessionMs = 3_000;
/** No run lasts this long. */
const longMs = 1_800_000;
const reclaimedWithinMs = 300_000;
/** A CRDT is reclaimed a minute after it has expired. */
const crdtReclaimedMs = 65_000;
const finishedWithinMs = 120_000;
/** How late a linearizable value may expire without any downtime. */
const linearizableLateMs = 500;
/** The longest time that a heartbeat or its response takes to reach the lagging replica. */
const heartbeatTripMs = 45;
/** How far a watch may be behind while all nodes are up. */
const watchLagMs = 750;

export class Users {
  readonly #deps: UsersDependencies;
  readonly #plan: UsersPlan;
  readonly #clients: readonly Client[];
  readonly #keys: TypedKey[] = [];
  /** The keys that expire, and that no call reads before the end. */
  readonly #abandoned: TypedKey[] = [];
  readonly #violations: Violation[] = [];

  constructor(dependencies: UsersDependencies, plan: UsersPlan) {
    this.#deps = dependencies;
    this.#plan = plan;
    const endpoints = dependencies.cluster.maps.members.map((node) => `${node}:${defaultPorts.clientPort}`);
    this.#clients = dependencies.libraries.flatMap(({ Client }) => [
      new Client(endpoints),
      new Client(endpoints),
    ]);
  }

  async work(): Promise<void> {
    const { time } = this.#deps;
    const startMs = time.nowMs;
    const repeat = async (bucket: string, program: (bucket: string) => Steps): Promise<void> => {
      for (;;) {
        for (const step of program.call(this, bucket)) {
          await step;
          if (time.nowMs >= startMs + this.#plan.spanMs && !this.#deps.isChanging()) return;
        }
      }
    };
    const programs = [this.#edit, this.#count, this.#cache, this.#logIn, this.#follow];
    await this.#finish([
      ...buckets.flatMap((bucket) => programs.map((program) => repeat(bucket, program))),
      repeat('short-lived', this.#edit),
      repeat(linearizableBucket.name, this.#revisit),
      ...(this.#plan.story === 'lag' ? [this.#restoreTwice()] : []),
    ]);
    if (this.#plan.reclaiming === undefined) return;
    // A read through a node with a wrong clock must not destroy a value either.
    await this.#readAll(this.#keys.filter((key) => !this.#abandoned.includes(key)));
    await this.#awaitSpace(this.#plan.reclaiming);
  }

  /** Reads every key once more, and checks all calls. */
  async check(): Promise<readonly Violation[]> {
    await this.#readAll(this.#keys);
    const { faults, clocks } = this.#deps.plan;
    const hasWrongClock =
      faults.some(({ kind }) => kind === 'clock-step') ||
      clocks.some((clock) => clock.wallOffsetMicros !== 0);
    // Nodes of the previous release don't measure each other's downtime.
    const restarts = this.#plan.story === 'upgrade' ? faults : [];
    const downMs = restarts.reduce(
      (sum, fault) => sum + ('downMs' in fault ? Math.min(fault.downMs, sessionMs) : 0),
      0,
    );
    for (const typed of this.#keys) {
      const { bucket, key, calls } = typed;
      const policy = isLinearizableBucket(bucket) ? 'linearizable' : conflictPolicyOf(bucket);
      const lateMs = policy === 'linearizable' ? linearizableLateMs + downMs : 0;
      const precisionMs = hasWrongClock && policy !== 'linearizable' ? heartbeatTripMs : 0;
      this.#violations.push(...behavesLikeAMap({ bucket, key, policy, lateMs, precisionMs, calls }));
      const failed = (this.#plan.story === 'lag' ? calls : calls.slice(-1)).find(
        ({ outcome }) => outcome === 'unknown' || outcome === 'not-applied',
      );
      if (failed) this.#violate('liveness', typed, `a call failed on a healthy cluster\n${callText(failed)}`);
    }
    return this.#violations;
  }

  get counts(): Partial<RunCounts> {
    const counts = { operations: 0, acknowledged: 0, unknown: 0, notApplied: 0, reads: 0, failedReads: 0 };
    for (const { kind, outcome } of this.#keys.flatMap(({ calls }) => calls)) {
      counts.operations++;
      if (kind === 'get') counts[outcome === 'done' ? 'reads' : 'failedReads']++;
      else if (outcome === 'done') counts.acknowledged++;
      else counts[outcome === 'unknown' ? 'unknown' : 'notApplied']++;
    }
    return counts;
  }

  /** Changes a value in every way. Touches and gets overlap some of the writes. */
  *#edit(bucket: string): Steps {
    const { random } = this.#deps;
    const key = this.#newKey(bucket, 'edited', 'value');
    const get = () => key.get();
    const read = () => random.pick([get, get, get, () => key.scan(), () => key.count()])();
    const put = () => key.put(random.pick([undefined, shortMs, shortMs, longMs]));
    const touch = () => key.touch(random.pick([shortMs, longMs, Number.POSITIVE_INFINITY]));
    // An update keeps the later of two expiration times, so the touches that overlap it never shorten the TTL.
    const extend = () => key.touch(longMs);
    const steps = [
      put,
      touch,
      () => put().then(put),
      () => touch().then(touch),
      () => key.delete(),
      () => key.update(),
      () => key.update(extend),
      () => this.#overlap(put, touch, get),
      () => this.#overlap(touch, touch, touch),
      () => this.#overlap(() => key.delete(), touch),
      () => this.#overlap(() => key.update(), extend),
    ];
    // Two updates would conflict in a bucket with siblings.
    if (bucket === 'lww')
      steps.push(() => put().then(() => key.update(() => extend().then(() => key.update()))));
    yield put();
    for (let step = 0; step < 5; step++) {
      yield random.pick(steps)();
      if (random.percent(70)) yield read();
      if (random.percent(60)) continue;
      yield this.#pause(2 * shortMs);
      yield read();
    }
  }

  /** Stays within the limits of CRDT expiry: it uses a key for one lifetime, which it never shortens. */
  *#count(bucket: string): Steps {
    const { random, time } = this.#deps;
    const type = random.pick(['counter', 'set'] as const);
    const key = this.#newKey(bucket, type, type);
    if (type === 'set') yield key.removeNothing();
    const add = () => key.add(sessionMs);
    const untilMs = time.nowMs + shortMs;
    yield add();
    while (time.nowMs < untilMs) {
      yield random.percent(20) ? this.#overlap(add, () => key.touch(longMs)) : add();
      yield random.percent(80) ? key.get() : key.count();
      yield this.#pause(shortMs);
    }
    if (random.percent(20)) yield key.delete();
    yield this.#pause(shortMs);
  }

  /** Writes a value and leaves it to expire. */
  *#cache(bucket: string): Steps {
    const { random } = this.#deps;
    const type = random.percent(20) ? 'set' : 'value';
    const key = this.#newKey(bucket, 'cached', type);
    yield type === 'set' ? key.add(shortMs) : key.put(random.pick([shortMs, sessionMs]));
    this.#abandoned.push(key);
    yield this.#pause(2 * shortMs);
  }

  /** Reads each value soon after it has expired, and again later. Its replicas may restart or change at any point. */
  *#revisit(bucket: string): Steps {
    const keys: TypedKey[] = [];
    for (;;) {
      const key = this.#newKey(bucket, 'revisited', 'value');
      keys.push(key);
      yield key.put(sessionMs);
      yield this.#pause(500);
      for (const old of [keys.at(-16), keys.at(-22)]) if (old !== undefined) yield old.get();
    }
  }

  /** Extends a TTL after a pause, in which a replica may have become unreachable. */
  *#logIn(bucket: string): Steps {
    const key = this.#newKey(bucket, 'session', 'value');
    yield key.put(sessionMs);
    yield this.#pause(2 * shortMs);
    yield key.touch(longMs);
  }

  /** Watches a value while it is replaced, extended, deleted or left to expire. */
  *#follow(bucket: string): Steps {
    const { random, env, plan } = this.#deps;
    const key = this.#newKey(bucket, 'watched', 'value');
    const put = () => key.put(random.pick([shortMs, longMs]));
    const change = random.pick([put, put, () => key.touch(longMs), () => key.delete()]);
    const isCalm = plan.faults.every(({ kind }) => kind === 'slow-link' || kind === 'clock-step');
    const lagMs = isCalm && plan.reconfiguration === undefined ? watchLagMs : Number.POSITIVE_INFINITY;
    yield put();
    yield key.watch(async () => {
      await change();
      await sleep(env.timers, watchLagMs + random.between(1, 2 * shortMs));
    }, lagMs);
  }

  /** Restores a set, and again after the copy has expired and been reclaimed. Only the second backup has the touch. */
  async #restoreTwice(): Promise<void> {
    const { env, operator } = this.#deps;
    const key = this.#newKey('default', 'saved', 'set');
    const copy = this.#newKey('lww', 'restored', 'set');
    await key.add(sessionMs);
    await copyKey(operator(), key, copy);
    await key.touch(longMs);
    await key.add(sessionMs);
    await sleep(env.timers, sessionMs + crdtReclaimedMs);
    if (!(await copyKey(operator(), key, copy))) this.#violate('liveness', copy, 'a restore failed');
    copy.calls.push(...key.calls);
  }

  /** Waits until the abandoned values have left the disks of these nodes. */
  async #awaitSpace(nodes: readonly string[]): Promise<void> {
    const { cluster, plan, time } = this.#deps;
    const kept = time.seldom(2_000, () =>
      nodes.flatMap((node) => {
        const records = cluster.disks[plan.nodes.indexOf(node)]?.entriesNow(keyPrefix.record) ?? [];
        const bytes = Buffer.concat(records.map(({ value }) => value));
        return this.#abandoned.filter(({ payload }) => bytes.includes(payload)).map((key) => ({ node, key }));
      }),
    );
    const boundMs = time.nowMs + reclaimedWithinMs;
    await time.until(() => kept().length === 0 || time.nowMs >= boundMs, boundMs, 'time passes');
    for (const { node, key } of kept())
      this.#violate('expired-values-leave', key, `an expired value is still stored\non ${node}`);
  }

  #readAll(keys: readonly TypedKey[]): Promise<void> {
    const left = keys.values();
    return this.#finish(
      this.#clients.map(async () => {
        for (const key of left) await key.get();
      }),
    );
  }

  async #finish(tasks: readonly Promise<void>[]): Promise<void> {
    const { time } = this.#deps;
    let isDone = false;
    void Promise.allSettled(tasks).then(() => {
      isDone = true;
    });
    await time.until(() => isDone, time.nowMs + finishedWithinMs, 'all client calls complete');
    await Promise.all(tasks);
  }

  async #overlap(...calls: readonly (() => Promise<void>)[]): Promise<void> {
    await Promise.all(calls.map((call) => this.#pause(4).then(call)));
  }

  async #pause(msMax: number): Promise<void> {
    await sleep(this.#deps.env.timers, this.#deps.random.between(1, msMax));
  }

  #newKey(bucket: string, name: string, type: KeyType): TypedKey {
    const key = new TypedKey(bucket, `${name}-${this.#keys.length}.`, type, {
      client: () => this.#deps.random.pick(this.#clients),
      nowMs: () => this.#deps.time.nowMs,
    });
    this.#keys.push(key);
    return key;
  }

  #violate(checker: string, { bucket, key }: TypedKey, message: string): void {
    this.#violations.push({ checker, bucket, key, message, attempts: [], atMs: this.#deps.time.nowMs });
  }
}

/** A program yields each call or pause, so that it can be stopped between them. */
type Steps = Iterable<Promise<void>>;
