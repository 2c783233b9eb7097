/**
 * An operator who restores a linearizable bucket twice: first from the backup of a lost cluster, then from the bucket's own backup
 * after deleting it. It checks `history-not-reused`: revisions only increase, a condition on an old revision is false, and a watch
 * from before the deletion reports a gap. With plain stubs, it also checks `at-most-once` for requests that are resent after the restore.
 */

import { stampOf } from '../../src/core/cluster-map/stamp.ts';
import { recordKeyOf } from '../../src/core/layout/record-key.ts';
import { type ExportedRecord, ExportRequest, ImportRequest } from '../../src/gen/kindred/v1/export.ts';
import { GetResponse, PutRequest } from '../../src/gen/kindred/v1/kv.ts';
import { WatchRequest, type WatchResponse } from '../../src/gen/kindred/v1/watch.ts';
import { exportedValue } from '../../src/transfer/exported-record.ts';
import { atMostOnce } from '../checkers/at-most-once.ts';
import type { Violation } from '../checkers/history.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import { restoredBucket } from '../workload/workload-buckets.ts';
import { PlainStub } from './plain-stubs.ts';
import type { WatchersDependencies } from './watchers.ts';
import type { ClientConnection } from './world/client-connection.ts';

const bucket = restoredBucket;
const options = { timeoutMs: 2_000 };
const doneWithinMs = 120_000;
const value = { data: Buffer.from('balance') };

export class Restorer {
  readonly #deps: WatchersDependencies;
  readonly #violations: Violation[] = [];
  #random: SeededRandom | undefined;
  #nodes: readonly ClientConnection[] = [];
  /** `undefined` if the operator has finished or isn't part of this run. */
  #step: string | undefined;

  constructor(dependencies: WatchersDependencies) {
    this.#deps = dependencies;
  }

  start(): void {
    const { plan, cluster, owner, randomFor } = this.#deps;
    if (plan.restores !== true) return;
    this.#random = randomFor('restorer');
    this.#nodes = cluster.connections('restorer', owner);
    void this.#run();
  }

  /** Waits for the operator to finish, which may be after the faults end. */
  async stop(): Promise<void> {
    const { time } = this.#deps;
    if (this.#step === undefined) return;
    const isDone = (): boolean => this.#step === undefined;
    await time.until(isDone, time.nowMs + doneWithinMs, 'the restores finish', () => this.#step);
  }

  end(): readonly Violation[] {
    return this.#violations;
  }

  async #run(): Promise<void> {
    await this.#create(3);
    // The lost cluster was far ahead of this one, and wrote the key again after its backup.
    const saved = stampOf(5_000_000, 7);
    const versions = GetResponse.fromPartial({
      versions: [{ body: { $case: 'value', value }, writtenAt: { seconds: 1, nanos: 0 } }],
    }).versions;
    const record = exportedValue(recordKeyOf(bucket, Buffer.from('a')), { versions, revision: saved });
    await this.#import([record as ExportedRecord]);
    await this.#checkPast('a', stampOf(5_000_002, 1));

    const actions = this.#deps.plan.plainStubs === true ? (['put', 'update'] as const) : [];
    const stubs = actions.map((action) => new PlainStub(this.#deps, { bucket, key: action }, [action]));
    this.#step = 'write through plain stubs';
    if (stubs.length > 0) await Promise.all(stubs.map((stub) => stub.writeSome(3)));
    const backup = await this.#export();
    const { resumeToken } = await this.#watch(new Uint8Array(0));
    const newest = { a: await this.#put('a'), b: await this.#put('b') };
    await this.#retry('delete the bucket', async (node) => {
      const result = await node.deleteBucket({ name: bucket }, options);
      return result.kind === 'answered' || result.message.includes('does not exist') || undefined;
    });
    // With another replication factor, the keys have other leaders, which know nothing of the old ballots.
    await this.#create((this.#random as SeededRandom).pick([1, 3]));
    await this.#checkPast('b', newest.b);
    await this.#import(backup);
    await this.#checkPast('a', newest.a);
    if (!(await this.#watch(resumeToken)).gap)
      this.#report('a', 'a watch resumed in the recreated bucket without a gap');
    this.#step = 'resend through plain stubs';
    for (const stub of stubs) {
      await stub.resendAll();
      this.#violations.push(...atMostOnce(stub.history));
    }
    this.#step = undefined;
  }

  /** `old` is a revision that the key had in an earlier history. */
  async #checkPast(key: string, old: number): Promise<void> {
    const condition = { test: { $case: 'revision', value: old } } as const;
    if ((await this.#send(key, condition)).applied)
      this.#report(key, `a write on the old revision ${old} was applied`);
    const revision = await this.#put(key);
    if (revision <= old)
      this.#report(key, `a write got revision ${revision}, but the key had revision ${old} before`);
  }

  async #put(key: string): Promise<number> {
    return (await this.#send(key, undefined)).revision ?? 0;
  }

  #send(key: string, condition: PutRequest['condition']) {
    const request = PutRequest.fromPartial({ key: { bucket, key: Buffer.from(key) }, value, condition });
    return this.#retry(`put ${key}`, async (node) => {
      const result = await node.put(request, options);
      return result.kind === 'answered' ? result.response : undefined;
    });
  }

  async #create(replication: number): Promise<void> {
    const settings = { conflict_policy: 'linearizable', replication: String(replication) };
    await this.#retry('create the bucket', async (node) => {
      const result = await node.createBucket({ name: bucket, settings }, options);
      // A node with an older map may report that the deleted bucket still exists.
      if (result.kind === 'answered') return true;
      return (result.message.includes('already') && (await this.#isNew())) || undefined;
    });
  }

  /** Returns true if the existing bucket is new, because an attempt with an unknown outcome created it. */
  async #isNew(): Promise<boolean> {
    const request = { key: { bucket, key: Buffer.from('a') }, options: undefined };
    const result = await (this.#random as SeededRandom).pick(this.#nodes).get(request, options);
    return result.kind === 'answered' && result.response.versions.length === 0;
  }

  #export(): Promise<readonly ExportedRecord[]> {
    return this.#retry('export', async (node) => {
      const records: ExportedRecord[] = [];
      let isDone = false;
      await node.export(ExportRequest.fromPartial({ range: { bucket } }), options, (message) => {
        records.push(...message.records);
        isDone = message.done;
      });
      return isDone && records.length > 0 ? records : undefined;
    });
  }

  async #import(records: readonly ExportedRecord[]): Promise<void> {
    await this.#retry('import', async (node) => {
      let isDone: true | undefined;
      await node.import(ImportRequest.fromPartial({ records: [...records] }), options, ({ failures }) => {
        if (failures.length === 0) isDone = true;
        else this.#step = `import: ${failures[0]?.status?.message}`;
      });
      return isDone;
    });
  }

  /** Resolves with the first message of a watch. */
  #watch(resumeToken: Uint8Array): Promise<WatchResponse> {
    const request = WatchRequest.fromPartial({ target: { $case: 'range', value: { bucket } }, resumeToken });
    return this.#retry('watch', async (node) => {
      let first: WatchResponse | undefined;
      await node.watch(request, options, (message) => {
        first ??= message;
      });
      return first;
    });
  }

  /** Tries random nodes until the attempt returns a result. */
  async #retry<Result>(
    step: string,
    attempt: (node: ClientConnection) => Promise<Result | undefined>,
  ): Promise<Result> {
    const random = this.#random as SeededRandom;
    this.#step = step;
    for (;;) {
      await new Promise<void>((resolve) => this.#deps.env.timers.after(random.between(50, 800), resolve));
      const result = await attempt(random.pick(this.#nodes));
      if (result !== undefined) return result;
    }
  }

  #report(key: string, message: string): void {
    const atMs = this.#deps.time.nowMs;
    this.#violations.push({ checker: 'history-not-reused', message, bucket, key, attempts: [], atMs });
  }
}
