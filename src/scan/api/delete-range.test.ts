import { afterAll, expect, test } from 'vitest';
import { testBucket } from '../../../test/support/grpc/client-port.ts';
import { connectedPort } from '../../../test/support/grpc/connected-port.ts';
import { memoryScans } from '../../../test/support/services/memory-scans.ts';
import type { Strength } from '../../core/consistency-level.ts';
import { OperationError } from '../../core/failure.ts';
import { partitionId } from '../../core/identity.ts';
import { unthrottled } from '../../core/rate-limit/throttle.ts';
import { StartDeleteRequest } from '../../gen/kindred/v1/operation.ts';
import type { FoundKeys, ScanBucket } from '../range-scan.ts';
import { type DeleteRangeDependencies, deleteRange, deleteRangeOf } from './delete-range.ts';

const buckets = [
  { ...testBucket, name: 'weak', readLevel: 'one' },
  { ...testBucket, name: 'strong', readLevel: 'three' },
  { ...testBucket, name: 'spread', readLevel: 'local-one', copies: { eu: 2, us: 1 } },
] as const;
const { port, clients, close } = await connectedPort({ buckets });
afterAll(close);

/** A range deletion whose scan is supplied by the test. */
class Deletion {
  readonly controller = new AbortController();
  scans = 0;
  splitsBatches = false;
  progress: number[] = [];
  counters: Readonly<Record<string, number>> = {};

  async run(
    range: Parameters<typeof StartDeleteRequest.fromPartial>[0]['range'],
    scan?: Scan,
  ): Promise<this> {
    const { node, operations } = port.keyValue;
    const scans = memoryScans(port.coordination);
    const scanBucket: ScanBucket = (bucket, strength, options) => {
      this.scans++;
      if (scan !== undefined) return scan(strength);
      const batches = scans.scanBucket(bucket, strength, options);
      return this.splitsBatches ? split(batches) : batches;
    };
    // Skip all delays.
    const after = (_ms: number, task: () => void) => node.env.timers.after(0, task);
    const env = { ...node.env, timers: { ...node.env.timers, after } };
    const dependencies: DeleteRangeDependencies = {
      node: { ...node, env },
      operations,
      scans: { ...scans, scanBucket },
      throttle: unthrottled,
    };
    const request = StartDeleteRequest.fromPartial({ range, wholeBucket: true });
    await deleteRange(
      dependencies,
      deleteRangeOf(request, dependencies, { rights: undefined, address: undefined }),
      {
        signal: this.controller.signal,
        report: (progress, _detail, counters) => {
          this.progress.push(progress);
          this.counters = { ...counters };
        },
      },
    );
    return this;
  }
}

async function* split<Batch extends { readonly found: readonly unknown[] }>(
  batches: AsyncIterable<Batch>,
): AsyncGenerator<Batch, void, undefined> {
  for await (const batch of batches) {
    for (const key of batch.found) yield { ...batch, ...nothing, found: [key] };
    yield { ...batch, found: [] };
  }
}

type Scan = (strength: Strength) => AsyncGenerator<FoundKeys<never>, void, undefined>;

const nothing: FoundKeys<never> = {
  partition: partitionId(0),
  found: [],
  next: { partition: partitionId(1), after: undefined },
  fraction: 0.25,
};

test('scans at QUORUM, or at the read level of the bucket if that is stronger', async () => {
  const levels: Strength[] = [];
  const scan: Scan = async function* (strength) {
    levels.push(strength);
    yield { ...nothing, next: undefined };
  };
  for (const bucket of ['default', 'weak', 'strong']) await new Deletion().run({ bucket }, scan);
  expect(levels).toMatchObject([{ level: 'quorum' }, { level: 'quorum' }, { level: 'three' }]);
});

test.each([
  ['weak', 'quorum'],
  ['spread', 'each-quorum'],
])(
  'reads a key of bucket %s whose replicas differ at %s, because a weaker read could miss it',
  async (bucket, level) => {
    await clients.keyValue.put({ key: { bucket, key: Buffer.from('k') }, value: { data: Buffer.from('v') } });
    const reads: Strength[] = [];
    port.coordination.before = ({ strength }, kind) => {
      if (kind === 'read') reads.push(strength);
    };
    const { counters } = await new Deletion().run({ bucket });
    expect(reads).toMatchObject([{ level }]);
    expect(counters).toMatchObject({ keys_deleted: 1 });
  },
);

test('a canceled deletion stops even if it finds no keys or too few replicas respond', async () => {
  const empty = new Deletion();
  await empty.run({}, async function* () {
    for (let part = 0; part < 9; part++) {
      if (part === 2) empty.controller.abort();
      yield nothing;
    }
    throw new Error('the scan continued after cancellation');
  });
  expect([empty.scans, empty.progress.length]).toEqual([1, 2]);

  const failing = new Deletion();
  // biome-ignore lint/correctness/useYield: the generator throws before it yields
  await failing.run({}, async function* () {
    if (failing.scans === 3) failing.controller.abort();
    throw new Error('too few replicas');
  });
  expect(failing.scans).toBe(3);
});

test('reports the progress of its scan', async () => {
  const parts: Scan = async function* () {
    yield nothing;
    yield { ...nothing, next: undefined, fraction: 1 };
  };
  expect((await new Deletion().run({}, parts)).progress).toEqual([0.25, 1]);
});

test('keeps a concurrently updated counter and reports it as skipped', async () => {
  const count = (name: string): Promise<unknown> =>
    clients.keyValue.update({
      key: { key: Buffer.from(name) },
      changes: [{ change: { $case: 'count', value: '1' } }],
    });
  for (const name of ['changed', 'same']) await count(name);
  const { coordination } = port;
  coordination.before = async ({ recordKey }, kind) => {
    if (kind !== 'write' || !Buffer.from(recordKey).toString().endsWith('changed')) return;
    coordination.before = () => {};
    await count('changed');
  };
  const { counters } = await new Deletion().run({});
  expect(counters).toEqual({ keys_seen: 2, keys_deleted: 1, keys_skipped: 1, keys_left: 0 });
});

test('reports a key as left if its deletion fails', async () => {
  await clients.keyValue.put({
    key: { bucket: 'strong', key: Buffer.from('k') },
    value: { data: Buffer.from('v') },
  });
  port.coordination.before = (_, kind) => {
    if (kind === 'write') throw new OperationError({ kind: 'not-enough-replicas', required: 2, alive: 1 });
  };
  const { counters } = await new Deletion().run({ bucket: 'strong' });
  port.coordination.before = () => {};
  expect(counters).toEqual({ keys_seen: 1, keys_deleted: 0, keys_skipped: 0, keys_left: 1 });
});

test('deletes keys concurrently, even if each batch of the scan has only one', async () => {
  const names = Array.from({ length: 40 }, (_, at) => Buffer.from(`sparse/${at}`));
  for (const key of names) await clients.keyValue.put({ key: { key }, value: { data: key } });
  const all = Promise.withResolvers<void>();
  let started = 0;
  port.coordination.before = async (_, kind) => {
    if (kind === 'write' && ++started === names.length) all.resolve();
    if (kind === 'write') await all.promise;
  };
  const deletion = new Deletion();
  deletion.splitsBatches = true;
  const { counters } = await deletion.run({ prefix: Buffer.from('sparse/') });
  port.coordination.before = () => {};
  expect(counters).toMatchObject({ keys_deleted: names.length });
});
