/**
 * Fills small disks with large values, deletes some of them, and fills the disks again. With transactions, it also sends some whose
 * check fails while the disks are low, because those write only bookkeeping.
 */

import { DeleteRequest, PutRequest, TransactRequest } from '../../src/gen/kindred/v1/kv.ts';
import { ErrorReason } from '../../src/gen/kindred/v1/types.ts';
import { check } from '../support/transaction-parts.ts';
import { bulkBucket, linearizableBucket } from '../workload/workload-buckets.ts';
import { callOptions, FeatureClient, failedFor, keyIn } from './feature-client.ts';
import type { KeyName } from './plan/seed-plan.ts';
import type { WatchersDependencies } from './watchers.ts';

/** Nodes copy values in batches, and one batch must be much smaller than the reserve, as it is in production. */
const valuesPerReserve = 40;
const writesMax = 50;
const rejectionsMax = 5;
const keysPerTransaction = 6;
const keyBytes = 1_000;
/** Coordinators learn of a low disk by gossip. A real reserve lasts that long, but a simulated one is gone after five transactions. */
const gossipMs = 2_000;

export class DiskFiller {
  readonly keys: KeyName[] = [];
  readonly #client: FeatureClient;
  readonly #reserveBytes: number;
  readonly #hasTransactions: boolean;
  #working: Promise<void> = Promise.resolve();
  #isStopped = false;

  constructor(dependencies: WatchersDependencies, reserveBytes: number) {
    this.#reserveBytes = reserveBytes;
    this.#client = new FeatureClient(dependencies, 'filler');
    this.#hasTransactions = dependencies.plan.transactors !== undefined;
  }

  start(): void {
    this.#working = this.#work();
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#client.finish(this.#working, 'the filler stops');
  }

  async #work(): Promise<void> {
    const client = this.#client;
    await client.pause(client.random.between(0, 2_000));
    const isLow = await this.#fill();
    if (isLow && this.#hasTransactions && client.random.percent(50)) await this.#failChecks();
    await client.pause(client.random.between(0, 3_000));
    for (const { bucket, key } of this.keys.filter(() => client.random.percent(40))) {
      if (this.#isStopped) return;
      await client.node.delete(DeleteRequest.create({ key: keyIn(bucket, key) }), callOptions);
    }
    await client.pause(1_000);
    await this.#fill();
  }

  /** Returns true if a write was rejected for lack of space. */
  async #fill(): Promise<boolean> {
    const client = this.#client;
    let rejections = 0;
    for (let writes = 0; writes < writesMax && rejections < rejectionsMax && !this.#isStopped; writes++) {
      const name = { bucket: bulkBucket.name, key: `f${this.keys.length + 1}` };
      this.keys.push(name);
      const value = { data: Buffer.alloc(Math.floor(this.#reserveBytes / valuesPerReserve), name.key) };
      const request = PutRequest.create({ key: keyIn(name.bucket, name.key), value });
      const result = await client.node.put(request, { timeoutMs: 400 });
      if (failedFor(result, ErrorReason.ERROR_REASON_DISK_FULL)) rejections++;
      await client.pause(result.kind === 'failed' ? 60 : 15);
    }
    return rejections > 0;
  }

  /** Each transaction names new keys, which are long so that their locks and tombstones would soon use up the reserve. */
  async #failChecks(): Promise<void> {
    const client = this.#client;
    await client.pause(gossipMs);
    const count = Math.ceil(this.#reserveBytes / (keysPerTransaction * keyBytes));
    let rejections = 0;
    for (let sent = 0; sent < count && rejections < rejectionsMax && !this.#isStopped; sent++) {
      const keys = Array.from({ length: keysPerTransaction }, (_, at) =>
        keyIn(linearizableBucket.name, `absent-${sent}-${at}-`.padEnd(keyBytes, 'x')),
      );
      const request = TransactRequest.create({
        checks: [{ ...check('', 'present'), key: keys[0] }],
        mutations: keys.map((key) => ({ op: { $case: 'delete', value: { key } } })),
      });
      const result = await client.node.transact(request, callOptions);
      if (failedFor(result, ErrorReason.ERROR_REASON_DISK_FULL)) rejections++;
      if (result.kind === 'failed') await client.pause(60);
    }
  }
}
