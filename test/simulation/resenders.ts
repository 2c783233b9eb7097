/**
 * Clients that abandon a blind put or delete at its start deadline and resend it, as the client libraries do. Each has its own key.
 * Their estimate of the clock may be wrong, and the network may deliver an attempt after its resend.
 */

import { sleep } from '../../src/env/async.ts';
import { DeleteRequest, GetRequest, PutRequest } from '../../src/gen/kindred/v1/kv.ts';
import type { Violation } from '../checkers/history.ts';
import { noLateWrite, type ResendHistory } from '../checkers/no-late-write.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { isLinearizable, type KeyName, type SeedPlan } from './plan/seed-plan.ts';
import type { WatchersDependencies } from './watchers.ts';
import type { ClientConnection } from './world/client-connection.ts';

const windowMs = 400;
const call = { timeoutMs: 3_000 };
const quickCall = { timeoutMs: 200 };
const stoppedWithinMs = 20_000;

export function resenderKeys({ resenders = 0, clients }: SeedPlan): readonly KeyName[] {
  const buckets = ['lww', 'default', ...(clients.some(isLinearizable) ? [linearizableBucket.name] : [])];
  return Array.from({ length: resenders }, (_, index) => ({
    bucket: buckets[index % buckets.length] as string,
    key: `resender-${index + 1}`,
  }));
}

export class Resenders {
  readonly #deps: WatchersDependencies;
  readonly #resenders: readonly Resender[];

  constructor(dependencies: WatchersDependencies) {
    this.#deps = dependencies;
    this.#resenders = resenderKeys(dependencies.plan).map(
      ({ bucket, key }) => new Resender(dependencies, key, bucket),
    );
  }

  start(): void {
    for (const resender of this.#resenders) void resender.run();
  }

  async stop(): Promise<void> {
    const { time } = this.#deps;
    if (this.#resenders.length === 0) return;
    for (const resender of this.#resenders) resender.isStopped = true;
    const areIdle = (): boolean => this.#resenders.every(({ tasks }) => tasks === 0);
    await time.until(areIdle, time.nowMs + stoppedWithinMs, 'all resenders stop');
  }

  end(): readonly Violation[] {
    const { observer } = this.#deps.cluster;
    return this.#resenders.flatMap(({ history }) =>
      noLateWrite(history, observer.witnessed(history.bucket, history.key)),
    );
  }
}

interface Attempt {
  readonly id: string;
  readonly startByMicros: number;
}

class Resender {
  readonly history: ResendHistory;
  /** Counts the main loop and the attempts in flight. */
  tasks = 0;
  isStopped = false;
  readonly #deps: WatchersDependencies;
  readonly #random: SeededRandom;
  readonly #nodes: readonly ClientConnection[];
  readonly #key: { readonly bucket: string; readonly key: Uint8Array };
  #attempts = 0;
  #abandoned: Attempt | undefined;

  constructor(dependencies: WatchersDependencies, name: string, bucket: string) {
    this.#deps = dependencies;
    this.#random = dependencies.randomFor(name);
    this.#nodes = dependencies.cluster.connections(name, dependencies.owner);
    this.#key = { bucket, key: Buffer.from(name) };
    this.history = { bucket, key: name, resends: [], reads: [] };
  }

  async run(): Promise<void> {
    this.tasks++;
    while (!this.isStopped) {
      const probe = await this.#random.pick(this.#nodes).probe(quickCall);
      const clockMicros = probe.kind === 'answered' ? probe.response.clockMicros : undefined;
      if (clockMicros !== undefined) await this.#write(clockMicros + this.#random.pick([0, 0, 0, 1_000_000]));
      await sleep(this.#deps.env.timers, this.#random.between(50, 500));
      if (this.#key.bucket === linearizableBucket.name) await this.#read();
    }
    this.tasks--;
  }

  async #write(nowMicros: number): Promise<void> {
    const { env, time } = this.#deps;
    const earlier = this.#abandoned;
    const id = String(++this.#attempts).padStart(32, '0');
    const attempt = {
      id,
      startByMicros: Math.max(nowMicros, earlier?.startByMicros ?? 0) + windowMs * 1_000,
    };
    const isDone = await Promise.race([this.#send(attempt, earlier), sleep(env.timers, windowMs)]);
    const acknowledgedMs = isDone === true ? time.nowMs : Number.POSITIVE_INFINITY;
    if (earlier !== undefined) this.history.resends.push({ id, abandonedId: earlier.id, acknowledgedMs });
    if (isDone === false) await sleep(env.timers, windowMs);
    this.#abandoned = isDone === true ? undefined : attempt;
  }

  /** Returns true if the attempt was acknowledged. */
  async #send({ id, startByMicros }: Attempt, earlier: Attempt | undefined): Promise<boolean> {
    const random = this.#random;
    const options = {
      requestId: Buffer.from(id, 'hex'),
      startByMicros,
      startAfterMicros: earlier?.startByMicros,
    };
    const request = { key: this.#key, value: { data: Buffer.from(id) }, options };
    this.tasks++;
    if (random.percent(20)) await sleep(this.#deps.env.timers, random.between(300, 1_500));
    const node = random.pick(this.#nodes);
    const { kind } = await (random.percent(20)
      ? node.delete(DeleteRequest.fromPartial(request), call)
      : node.put(PutRequest.fromPartial(request), call));
    this.tasks--;
    return kind === 'answered';
  }

  async #read(): Promise<void> {
    const invokedMs = this.#deps.time.nowMs;
    const read = await this.#random
      .pick(this.#nodes)
      .get(GetRequest.fromPartial({ key: this.#key }), quickCall);
    const body = read.kind === 'answered' ? read.response.versions[0]?.body : undefined;
    if (body?.$case === 'value')
      this.history.reads.push({ invokedMs, value: Buffer.from(body.value.data).toString() });
  }
}
