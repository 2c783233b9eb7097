/** A client that repeatedly deletes a key range through any node while it keeps writing to the range. */

import type { Env } from '../../src/env/env.ts';
import { GetRequest, type GetResponse, PutRequest } from '../../src/gen/kindred/v1/kv.ts';
import {
  GetOperationRequest,
  type GetOperationResponse,
  LongRunning_State,
  StartDeleteRequest,
  type StartDeleteResponse,
} from '../../src/gen/kindred/v1/operation.ts';
import { ConsistencyLevel, ReadOptions, WriteOptions } from '../../src/gen/kindred/v1/types.ts';
import { timestampOf } from '../../src/grpc-server/protobuf-time.ts';
import { KeptValues } from '../checkers/deletions-keep-later.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import type { CallOptions, CallResult, ClientTransport } from './client-transport.ts';

export interface RangeDeletingTransport extends Pick<ClientTransport, 'get' | 'put'> {
  startDelete(request: StartDeleteRequest, options: CallOptions): Promise<CallResult<StartDeleteResponse>>;
  operation(request: GetOperationRequest, options: CallOptions): Promise<CallResult<GetOperationResponse>>;
}

export interface RangeDeleterDependencies {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly random: SeededRandom;
  /** One per member. */
  readonly transports: readonly RangeDeletingTransport[];
}

const bucket = 'default';
const keyCount = 12;
/** A low rate, so that many writes land between the read and the deletion of a key. */
const keysPerSecondMax = 20;
const timeoutMs = 2_000;
const strength = { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM } as const;

export class RangeDeleter {
  readonly kept: KeptValues = new KeptValues(bucket);
  readonly #deps: RangeDeleterDependencies;
  readonly #prefix: string;
  #isStopped = false;
  #underWay = 0;
  #written = 0;

  constructor(dependencies: RangeDeleterDependencies, name: string) {
    this.#deps = dependencies;
    this.#prefix = `of ${name}/`;
  }

  get isUnderWay(): boolean {
    return this.#underWay > 0;
  }

  /** Runs until `stop`. */
  run(): void {
    void this.#repeat(() => this.#write(), 40);
    void this.#repeat(() => this.#delete(), 1_500);
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Reads all keys and then deletes them. Returns the remaining keys, of which there should be none. */
  async end(): Promise<readonly string[]> {
    for (const key of this.#keys) await this.#read(key);
    const transport = this.#deps.transports[0] as RangeDeletingTransport;
    const request = StartDeleteRequest.create({ range: this.#range });
    const started = await transport.startDelete(request, { timeoutMs });
    if (started.kind === 'failed') return [`the last deletion: ${started.message}`];
    const id = started.response.operation?.id ?? '';
    for (let isRunning = true; isRunning; await this.#pause(200)) {
      const seen = await transport.operation(GetOperationRequest.create({ id }), { timeoutMs });
      isRunning =
        seen.kind === 'failed' || seen.response.operation?.state === LongRunning_State.STATE_RUNNING;
    }
    const left: string[] = [];
    for (const key of this.#keys) {
      const response = await this.#get(key);
      if (response === undefined || numbersIn(response).length > 0) left.push(key);
    }
    return left;
  }

  get #keys(): readonly string[] {
    return Array.from({ length: keyCount }, (_, index) => `${this.#prefix}${index + 1}`);
  }

  get #range(): StartDeleteRequest['range'] {
    return { bucket, prefix: Buffer.from(this.#prefix), start: new Uint8Array(0), end: new Uint8Array(0) };
  }

  async #repeat(work: () => Promise<void>, pauseMsMax: number): Promise<void> {
    this.#underWay++;
    while (!this.#isStopped) {
      await work();
      await this.#pause(this.#deps.random.between(1, pauseMsMax));
    }
    this.#underWay--;
  }

  async #write(): Promise<void> {
    const { random, transports, env } = this.#deps;
    const key = random.pick(this.#keys);
    const number = ++this.#written;
    const invokedMicros = env.clock.wallMicros();
    const request = PutRequest.create({
      key: { bucket, key: Buffer.from(key) },
      value: { data: Buffer.from(String(number)) },
      options: WriteOptions.create({ strength }),
    });
    const { kind } = await random.pick(transports).put(request, { timeoutMs });
    if (kind === 'answered') this.kept.acknowledged(key, { number, invokedMicros });
    if (random.percent(30)) await this.#read(random.pick(this.#keys));
  }

  async #delete(): Promise<void> {
    const { random, transports, env } = this.#deps;
    const writtenBefore = env.clock.wallMicros();
    this.kept.deletes(writtenBefore);
    const request = StartDeleteRequest.create({
      range: this.#range,
      keysPerSecondMax,
      writtenBefore: timestampOf(writtenBefore),
    });
    await random.pick(transports).startDelete(request, { timeoutMs });
  }

  async #read(key: string): Promise<void> {
    const least = this.kept.least(key);
    const response = await this.#get(key);
    if (response !== undefined)
      this.kept.read(key, numbersIn(response), least, this.#deps.env.clock.monotonicMs());
  }

  async #get(key: string): Promise<GetResponse | undefined> {
    const { random, transports } = this.#deps;
    const request = GetRequest.create({
      key: { bucket, key: Buffer.from(key) },
      options: ReadOptions.create({ strength }),
    });
    const result = await random.pick(transports).get(request, { timeoutMs });
    return result.kind === 'answered' ? result.response : undefined;
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => this.#deps.env.timers.after(ms, resolve));
  }
}

function numbersIn({ versions }: GetResponse): readonly number[] {
  return versions.flatMap(({ body }) =>
    body?.$case === 'value' ? [Number(Buffer.from(body.value.data).toString())] : [],
  );
}
