import { expect, test } from 'vitest';
import { bucket, recordKey, timeoutMs } from '../../test/support/clusters/coordinated-cluster.ts';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { emptyContext } from '../core/causality/record.ts';
import type { ReadOperation, ReadResult } from './operation.ts';
import { SharedReads } from './shared-reads.ts';

/** Reads whose completion the test controls. */
class Reads {
  readonly env = new FakeEnv();
  readonly running: PromiseWithResolvers<ReadResult>[] = [];
  readonly counts: number[] = [];
  readonly #reads = new SharedReads({
    env: this.env,
    // Every key has the same hash.
    hash64: () => ({ high: 0, low: 0 }),
    read: () => {
      const response = Promise.withResolvers<ReadResult>();
      this.running.push(response);
      return response.promise;
    },
    shared: (count) => this.counts.push(count),
  });

  read(more: Partial<ReadOperation> = {}) {
    const read = this.#reads.read({
      bucket,
      recordKey,
      strength: { kind: 'level', level: 'quorum' },
      fallback: [],
      minContext: undefined,
      deadlineMs: this.env.clock.monotonicMs() + timeoutMs,
      ...more,
    });
    read.catch(() => undefined);
    return read;
  }

  /** Starts reads whose results the test ignores. */
  begin(count: number, more: Partial<ReadOperation> = {}): void {
    for (let index = 0; index < count; index++) void this.read(more);
  }

  async end(index: number, result: ReadResult): Promise<void> {
    this.running[index]?.resolve(result);
    for (let turn = 0; turn < 5; turn++) await Promise.resolve();
  }
}

const found = (agreed: number): ReadResult => ({
  record: undefined,
  report: { agreed } as ReadResult['report'],
});

test('reads that arrive while four are in flight share one read that starts after all of them', async () => {
  const reads = new Reads();
  const first = Array.from({ length: 4 }, () => reads.read());
  const others = Array.from({ length: 100 }, () => reads.read());
  expect(reads.running.length).toBe(4);
  await reads.end(2, found(2));
  expect(await first[2]).toEqual(found(2));
  expect([reads.running.length, reads.counts]).toEqual([5, [100]]);
  // A read that arrives now must not share the read that is already in flight.
  const late = reads.read();
  await reads.end(4, found(3));
  expect(await Promise.all(others)).toEqual(others.map(() => found(3)));
  expect(reads.running.length).toBe(6);
  await reads.end(5, found(1));
  expect(await late).toEqual(found(1));
});

test('a local read never waits for reads that may be waiting for another region', () => {
  const strength = { kind: 'level', level: 'local-quorum', region: 'eu' } as const;
  const reads = new Reads();
  reads.begin(4, { strength: { ...strength, level: 'each-quorum' } });
  reads.begin(4, { strength, minContext: emptyContext });
  reads.begin(10, { strength });
  expect(reads.running.length).toBe(12);
});

test('does not share reads of a key that is not hot', async () => {
  const reads = new Reads();
  for (let index = 0; index < 10; index++) {
    const read = reads.read();
    expect(reads.running.length).toBe(index + 1);
    await reads.end(index, found(index));
    expect(await read).toEqual(found(index));
  }
  expect(reads.counts).toEqual([]);
});

test('waiting reads start after 20 ms even if earlier reads are stuck', async () => {
  const reads = new Reads();
  reads.begin(6);
  reads.env.advance(19);
  expect(reads.running.length).toBe(4);
  reads.env.advance(1);
  expect([reads.running.length, reads.counts]).toEqual([5, [2]]);
  expect(reads.env.timersPending).toBe(0);
});

test('does not share reads with different options or a much later deadline', () => {
  const reads = new Reads();
  reads.begin(5);
  expect(reads.running.length).toBe(4);
  reads.begin(1, { strength: { kind: 'level', level: 'all' } });
  reads.begin(1, { strength: { kind: 'replicas', count: 2 } });
  reads.begin(1, { fallback: ['one'] });
  reads.begin(1, { deadlineMs: reads.env.clock.monotonicMs() + timeoutMs + 501 });
  reads.begin(1, { minContext: [] as unknown as NonNullable<ReadOperation['minContext']> });
  expect(reads.running.length).toBe(9);
  reads.begin(1, { recordKey: Buffer.from('default\0other') });
  expect(reads.running.length).toBe(10);
});

test('a failed read fails all its readers and leaves no state for the key', async () => {
  const reads = new Reads();
  reads.begin(4);
  const others = [reads.read(), reads.read()];
  await reads.end(0, found(1));
  reads.running[4]?.reject(new Error('too few replicas'));
  for (const other of others) await expect(other).rejects.toThrow('too few replicas');
  for (const index of [1, 2, 3]) await reads.end(index, found(1));
  reads.begin(1);
  expect(reads.running.length).toBe(6);
});
