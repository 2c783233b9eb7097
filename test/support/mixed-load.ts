/** Every kind of write at once, with enough bookkeeping to check afterward that no acknowledged write was lost. */

import { createHash, randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { ClientError, Status } from 'nice-grpc';
import { forEachConcurrently } from '../../src/env/async.ts';
import type { GetResponse, KeyValueServiceClient } from '../../src/gen/kindred/v1/kv.ts';
import { ConsistencyLevel, type Key } from '../../src/gen/kindred/v1/types.ts';
import { increment, valuesOf } from '../simulation/scenarios/harness/requests.ts';
import type { RealNode } from './clusters/real-cluster.ts';
import { CrashWorkload } from './crash-workload.ts';
import { retryingClient } from './grpc/retrying-client.ts';
import { Loops } from './loops.ts';
import { add, bank, key as bankKey } from './transaction-parts.ts';

/** The load checks `default` and `bank`. A test may delete `logs` and the keys in `files`. */
export const mixedBuckets: readonly object[] = [
  { name: 'default' },
  { name: 'logs' },
  { name: 'files' },
  bank,
];

const kinds = ['small', 'large', 'log', 'file', 'delete', 'counter', 'linearizable', 'transaction'] as const;
type Kind = (typeof kinds)[number];

const largeBytes = 200_000;
const backoffMs = 50;
const expectedCodes = [
  Status.RESOURCE_EXHAUSTED,
  Status.UNAVAILABLE,
  Status.DEADLINE_EXCEEDED,
  Status.ABORTED,
];

export class MixedLoad {
  readonly acknowledged: Record<Kind, number> = countsOf();
  /** The keys in the bucket `files`. */
  readonly files: Key[] = [];
  /** The number of writes that were rejected for lack of disk space. */
  rejected = 0;
  /** Set this to false before deleting the bucket `logs`. */
  writesLogs = true;
  /** Set this to false to let a recovered disk stay that way. */
  writesLargeValues = true;
  readonly #nodes: readonly RealNode[];
  readonly #overwrites: CrashWorkload;
  readonly #sent: Record<Kind, number> = countsOf();
  /** The digest of each acknowledged value in `default`, or `undefined` after an acknowledged delete. */
  readonly #expected = new Map<string, string | undefined>();
  readonly #deletable: string[] = [];
  #lastLinearizable = 0;
  #loops: Loops | undefined;

  constructor(nodes: readonly RealNode[]) {
    this.#nodes = nodes;
    this.#overwrites = new CrashWorkload(nodes, { writers: 1, keysPerWriter: 500, valueBytes: 500 });
  }

  start(): void {
    this.#overwrites.start();
    this.#loops = new Loops(kinds.length, async (loop, iteration) => {
      const kind = kinds[loop] as Kind;
      const { keyValue } = this.#nodes[iteration % this.#nodes.length] as RealNode;
      try {
        if (await this.#write(kind, keyValue, ++this.#sent[kind])) return void this.acknowledged[kind]++;
      } catch (error) {
        const isLateLog = kind === 'log' && !this.writesLogs;
        if (!(error instanceof ClientError && (isLateLog || expectedCodes.includes(error.code)))) throw error;
        if (error.message.includes('almost full')) this.rejected++;
      }
      await sleep(backoffMs);
    });
  }

  async stop(): Promise<void> {
    await Promise.all([this.#loops?.stop(), this.#overwrites.stop()]);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /** Call this after `stop`. Returns a description of each violation. */
  async check(node: RealNode): Promise<readonly string[]> {
    const client = retryingClient(node);
    const wrong = [...(await this.#overwrites.check(node, ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM))];
    await forEachConcurrently(this.#expected, 16, async ([name, digest]) => {
      const found = digestIn(await client.get({ key: keyOf('default', name) }));
      if (found !== digest)
        wrong.push(`${name}: expected ${digest ?? 'no value'}, read ${found ?? 'no value'}`);
    });
    const expectWithin = async (key: Key, least: number, most: number): Promise<number> => {
      const found = Number(valuesOf(await client.get({ key }))[0] ?? 0);
      if (!(found >= least && found <= most))
        wrong.push(`${key.key}: expected ${least} to ${most}, read ${found}`);
      return found;
    };
    await expectWithin(keyOf('default', 'counter'), this.acknowledged.counter, this.#sent.counter);
    await expectWithin(bankKey('register'), this.#lastLinearizable, this.#sent.linearizable);
    const transfers = await expectWithin(
      bankKey('ann'),
      this.acknowledged.transaction,
      this.#sent.transaction,
    );
    await expectWithin(bankKey('ben'), transfers, transfers);
    return wrong;
  }

  /** Returns false if there is nothing to write. */
  async #write(kind: Kind, client: KeyValueServiceClient, number: number): Promise<boolean> {
    const name = `${kind}-${number}`;
    switch (kind) {
      case 'small':
      case 'large': {
        const isLarge = kind === 'large' && this.writesLargeValues && number % 4 === 0;
        const data = randomBytes(isLarge ? largeBytes : 1_500);
        await client.put({ key: keyOf('default', name), value: { data } });
        this.#expected.set(name, digestOf(data));
        if (number % 3 === 0) this.#deletable.push(name);
        return true;
      }
      case 'log': {
        if (!this.writesLogs) return false;
        const data = randomBytes(number % 2 === 0 ? 2 * largeBytes : 1_500);
        await client.put({ key: keyOf('logs', name), value: { data } });
        return true;
      }
      case 'file':
        if (!this.writesLargeValues) return false;
        await client.put({ key: keyOf('files', name), value: { data: randomBytes(largeBytes) } });
        this.files.push(keyOf('files', name));
        return true;
      case 'delete': {
        const victim = this.#deletable.shift();
        if (victim === undefined) return false;
        // If the delete fails, the key may or may not have its value.
        this.#expected.delete(victim);
        await client.delete({ key: keyOf('default', victim) });
        this.#expected.set(victim, undefined);
        return true;
      }
      case 'counter':
        await client.update({ key: keyOf('default', 'counter'), changes: increment() });
        return true;
      case 'linearizable':
        await this.#raiseRegister(client, number);
        return true;
      case 'transaction':
        return (await client.transact({ mutations: [add('ann', 1), add('ben', 1)] })).applied;
    }
  }

  /** The condition keeps a write that timed out from replacing a later one. */
  async #raiseRegister(client: KeyValueServiceClient, number: number): Promise<void> {
    const key = bankKey('register');
    const { revision = 0 } = await client.get({ key });
    const condition = { test: { $case: 'revision', value: revision } } as const;
    try {
      await client.put({ key, value: { data: Buffer.from(`${number}`) }, condition });
      this.#lastLinearizable = number;
    } catch (error) {
      if (!(error instanceof ClientError && error.code === Status.FAILED_PRECONDITION)) throw error;
    }
  }
}

function countsOf(): Record<Kind, number> {
  return Object.fromEntries(kinds.map((kind) => [kind, 0])) as Record<Kind, number>;
}

function keyOf(bucket: string, name: string): Key {
  return { bucket, key: Buffer.from(name) };
}

function digestOf(data: Uint8Array): string {
  return createHash('sha1').update(data).digest('hex');
}

function digestIn({ versions }: GetResponse): string | undefined {
  const digests = versions.flatMap(({ body }) => (body?.$case === 'value' ? digestOf(body.value.data) : []));
  return digests.length === 0 ? undefined : digests.join();
}
