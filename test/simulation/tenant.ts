/**
 * The only writer of a bucket with a storage quota. It repeatedly fills the bucket, and then lets the values die by deletion, by
 * expiry or with their lease. After the faults, the bucket must accept data again.
 */

import { DeleteRequest, GetRequest, PutRequest, TransactRequest } from '../../src/gen/kindred/v1/kv.ts';
import { ErrorReason, WriteOutcome } from '../../src/gen/kindred/v1/types.ts';
import type { Violation } from '../checkers/history.ts';
import { type MeteredValue, noticedWithinMs, quotaHolds } from '../checkers/quota-holds.ts';
import type { CallResult } from '../workload/client-transport.ts';
import { meteredBuckets } from '../workload/workload-buckets.ts';
import { callOptions, FeatureClient, failedFor, keyIn } from './feature-client.ts';
import type { KeyName } from './plan/seed-plan.ts';
import type { WatchersDependencies } from './watchers.ts';

type Death = 'delete' | 'ttl' | 'lease';

interface Written extends MeteredValue {
  readonly name: string;
  readonly death: Death;
}

/** A round writes up to four times the quota, unless it is rejected. */
const valuesPerQuota = 6;
const writesMax = 4 * valuesPerQuota;
const rejectionsMax = 4;
const rounds = 2;
const ttlSeconds = 2;
const leaseName = 'lease';
const never = Number.POSITIVE_INFINITY;

export class Tenant {
  readonly #deps: WatchersDependencies;
  readonly #client: FeatureClient;
  readonly #quotaBytes: number;
  readonly #bucket: string;
  readonly #deaths: Death[] = ['delete'];
  readonly #values: Written[] = [];
  readonly #names: string[] = [];
  readonly #rejectionsMs: number[] = [];
  #working: Promise<void> | undefined;
  #healedMs = never;

  constructor(dependencies: WatchersDependencies, quotaBytes: number) {
    this.#deps = dependencies;
    this.#quotaBytes = quotaBytes;
    this.#client = new FeatureClient(dependencies, 'tenant');
    const { features = [] } = dependencies.plan;
    const [plain, linearizable] = meteredBuckets;
    const hasLeases = features.includes('leases') && this.#client.random.percent(70);
    this.#bucket = (hasLeases || this.#client.random.percent(30) ? linearizable : plain).name;
    if (features.includes('ttls')) this.#deaths.push('ttl');
    if (hasLeases) this.#deaths.push('lease', 'lease');
  }

  get keys(): readonly KeyName[] {
    const bucket = this.#bucket;
    return bucket === meteredBuckets[0].name ? this.#names.map((key) => ({ bucket, key })) : [];
  }

  get wasRejected(): boolean {
    return this.#rejectionsMs.length > 0;
  }

  start(): void {
    this.#working = this.#work();
  }

  async stop(): Promise<void> {
    this.#healedMs = this.#nowMs;
    await this.#client.finish(this.#finish(), 'the tenant empties its bucket');
  }

  end(): readonly Violation[] {
    return quotaHolds({
      bucket: this.#bucket,
      quotaBytes: this.#quotaBytes,
      values: this.#values,
      rejectionsMs: this.#rejectionsMs,
      healedMs: this.#healedMs,
    });
  }

  get #nowMs(): number {
    return this.#deps.time.nowMs;
  }

  async #work(): Promise<void> {
    const { random } = this.#client;
    for (let round = 0; round < rounds && this.#healedMs === never; round++) {
      await this.#client.pause(random.between(0, 1_500));
      await this.#fill(random.pick(this.#deaths));
      await this.#kill();
    }
  }

  async #fill(wanted: Death): Promise<void> {
    const revision = wanted === 'lease' ? await this.#grantLease() : undefined;
    const death = wanted === 'lease' && revision === undefined ? 'delete' : wanted;
    const bytes = this.#quotaBytes / valuesPerQuota;
    const rejectedBefore = this.#rejectionsMs.length;
    for (let writes = 0; writes < writesMax && this.#healedMs === never; writes++) {
      if (this.#rejectionsMs.length - rejectedBefore >= rejectionsMax) return;
      const name = this.#newName();
      const sentMs = this.#nowMs;
      const result = await this.#put(name, bytes, death, revision);
      const isStored = result.kind === 'answered' && result.response.applied !== false;
      if (!isStored) await this.#client.pause(50);
      if (result.kind === 'failed' && result.detail?.writeOutcome === WriteOutcome.WRITE_OUTCOME_NOT_APPLIED)
        continue;
      // Wall clocks jump, so an expiring value may be dead at once, or stay live until a sweep deletes it.
      const life =
        death === 'ttl'
          ? { liveUntilMs: sentMs, deadFromMs: this.#nowMs + ttlSeconds * 1_000 }
          : { liveUntilMs: never, deadFromMs: never };
      this.#values.push({ name, death, bytes, storedMs: isStored ? this.#nowMs : never, ...life });
    }
  }

  async #put(
    name: string,
    bytes: number,
    death: Death,
    leaseRevision?: number,
  ): Promise<CallResult<{ readonly applied?: boolean | undefined }>> {
    const { node } = this.#client;
    const sentMs = this.#nowMs;
    const value = PutRequest.create({
      key: keyIn(this.#bucket, name),
      value: { data: Buffer.alloc(bytes, name) },
      expiry: death === 'ttl' ? { $case: 'ttl', value: { seconds: ttlSeconds } } : undefined,
    });
    const lease = { key: keyIn(this.#bucket, leaseName), revision: leaseRevision ?? 0 };
    const result = await (leaseRevision === undefined
      ? node.put(value, callOptions)
      : node.transact(
          TransactRequest.create({ mutations: [{ op: { $case: 'put', value } }], lease }),
          callOptions,
        ));
    if (failedFor(result, ErrorReason.ERROR_REASON_TOO_LARGE)) this.#rejectionsMs.push(sentMs);
    return result;
  }

  /** Returns the lease's revision, or `undefined` if the write failed. The lease outlasts the run unless it is deleted. */
  async #grantLease(): Promise<number | undefined> {
    const expiry = { $case: 'ttl', value: { seconds: 1_800 } } as const;
    const request = PutRequest.create({ key: keyIn(this.#bucket, leaseName), value: {}, expiry });
    const result = await this.#client.node.put(request, callOptions);
    return result.kind === 'answered' ? result.response.revision : undefined;
  }

  /** Deletes the values that don't expire. It never names an attached key, because that would tell the key's leader to remove it. */
  async #kill(): Promise<void> {
    const live = this.#values.filter(({ deadFromMs }) => deadFromMs === never);
    for (const value of live) value.liveUntilMs = Math.min(value.liveUntilMs, this.#nowMs);
    const names = new Set(live.map(({ name, death }) => (death === 'lease' ? leaseName : name)));
    await Promise.all([...names].map((name) => this.#delete(name)));
    for (const value of live) value.deadFromMs = this.#nowMs;
  }

  #delete(name: string): Promise<unknown> {
    const request = DeleteRequest.create({ key: keyIn(this.#bucket, name) });
    return this.#client.insist((node) => node.delete(request, callOptions));
  }

  /** Deletes what has survived: a write that arrived after its delete, or a value that a clock gave a late expiration time. */
  async #sweep(): Promise<void> {
    const sweeps = this.#values.map(async (value) => {
      if (value.death === 'lease') return;
      const request = GetRequest.create({ key: keyIn(this.#bucket, value.name) });
      if ((await this.#client.insist((node) => node.get(request, callOptions))).versions.length === 0) return;
      await this.#delete(value.name);
      value.deadFromMs = this.#nowMs;
    });
    await Promise.all(sweeps);
  }

  /** Sends tiny writes, which different replicas check, until several in a row succeed or the checker has its evidence. */
  async #finish(): Promise<void> {
    await this.#working;
    const startMs = this.#nowMs;
    for (let accepted = 0; accepted < 3 && this.end().length === 0; ) {
      const name = this.#newName();
      const result = await this.#put(name, 1, 'ttl');
      accepted = result.kind === 'answered' ? accepted + 1 : 0;
      if (result.kind === 'answered') continue;
      this.#client.problem = result.message;
      if (this.#nowMs > startMs + noticedWithinMs / 5) await this.#sweep();
      await this.#client.pause(500);
    }
  }

  #newName(): string {
    const name = `v${this.#names.length + 1}`;
    this.#names.push(name);
    return name;
  }
}
