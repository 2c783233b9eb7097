/** A key stays writable however often its replicas crash, and none of its dots is ever used twice. */

import { expect, test } from 'vitest';
import { dotText } from '../../../src/core/causality/clocks.ts';
import { decodeRecord } from '../../../src/core/causality/record-codec.ts';
import { crc32 } from '../../../src/env/crc32.ts';
import { at, increment, keyOf, textOf } from './harness/requests.ts';
import { shortGrace } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

/** A put reads no other replica in this bucket, so only the epochs keep a replica from reusing a dot. */
const buckets = [{ name: 'default', conflict_policy: 'last-write-wins' }];

class BusyKeys {
  /** The most entries that the clock of the plain value has had. */
  entriesMax = 0;
  readonly #cluster: SimulatedCluster;
  readonly #values = new Map<string, string>();
  #attempts = 0;
  #acknowledged = 0;

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  /** Overwrites a value and increments a counter. */
  async write(via: string, signal?: AbortSignal): Promise<void> {
    const { keyValue } = this.#cluster.node(via);
    const value = { data: Buffer.from(`v${++this.#attempts}`) };
    const options = signal && { signal };
    await Promise.all([
      keyValue.put({ key: keyOf('status'), value }, options),
      keyValue
        .update({ key: keyOf('visits'), changes: increment() }, options)
        .then(() => this.#acknowledged++),
    ]);
  }

  /** Crashes the node in the middle of a write, tears its log, restarts it, and writes through it again. */
  async crash(id: string, turn: number): Promise<void> {
    const cluster = this.#cluster;
    const node = cluster.node(id);
    const caller = new AbortController();
    const interrupted = Promise.allSettled([this.write(id, caller.signal)]);
    await cluster.advance(0.5 + (turn % 7) / 2);
    node.kill(turn % 4 === 0 ? 'power' : 'process');
    node.disk.tearTail();
    caller.abort();
    await interrupted;
    await cluster.advance(3);
    cluster.traffic.calls.length = 0;
    this.#checkDots();
    node.start();
    await cluster.until(() => node.process.node !== undefined && node.server.unreadyReason === undefined);
    await this.write(id);
    this.#checkDots();
  }

  async checkValues(): Promise<void> {
    const cluster = this.#cluster;
    await cluster.settled();
    expect(await cluster.get('n1', 'status', at('all'))).toEqual([`v${this.#attempts}`]);
    const count = Number(await cluster.get('n1', 'visits', at('all')));
    expect(count).toBeGreaterThanOrEqual(this.#acknowledged);
    expect(count).toBeLessThanOrEqual(this.#attempts);
  }

  #checkDots(): void {
    for (const node of this.#cluster.nodes) {
      const bytes = node.stored('status');
      const { clock = [], versions = [] } = bytes === undefined ? {} : decodeRecord(bytes, crc32);
      this.entriesMax = Math.max(this.entriesMax, clock.length);
      for (const { dot, value } of versions) {
        const name = dotText(dot);
        expect(this.#values.get(name) ?? textOf(value), name).toBe(textOf(value));
        this.#values.set(name, textOf(value));
      }
    }
  }
}

test.for(['n1', 'n3'])('the clock of a busy key stops growing with each crash of %s', async (id) => {
  const cluster = await SimulatedCluster.start({ buckets });
  const keys = new BusyKeys(cluster);
  // The engine of n3 has no log that a crash could tear.
  for (let turn = 0; turn < 80; turn++) await keys.crash(id, turn);
  await keys.checkValues();
  expect(keys.entriesMax).toBeLessThanOrEqual(33);
});

test('a write of a crowded key stays on its node while the disk hangs', async () => {
  const cluster = await SimulatedCluster.start({ buckets });
  const keys = new BusyKeys(cluster);
  while (keys.entriesMax < 33) await keys.crash('n3', 0);
  await cluster.advance(5_000);
  const before = cluster.node('n1').stored('status');
  const { disk } = cluster.node('n3');
  disk.hold();
  const put = cluster.put('n3', 'status', 'held');
  await cluster.advance(2_000);
  expect(cluster.node('n1').stored('status')).toEqual(before);
  disk.release();
  await put;
  expect(await cluster.get('n1', 'status')).toEqual(['held']);
});

/**
 * With the default grace period, no clock is compacted during the test. Crashes that are minutes apart would take months, so the second
 * case shrinks the grace period instead. It has about 220 crashes in each period, like one every seven minutes with the default.
 */
test.for([
  ['in quick succession', {}],
  ['that span many grace periods', { ...shortGrace, anti_entropy: { interval_ms: 400 } }],
] as const)(
  'a key stays writable through 10,000 crashes %s',
  { tags: 'slow', timeout: 3_600_000 },
  async ([, settings]) => {
    const cluster = await SimulatedCluster.start({ buckets, settings });
    const keys = new BusyKeys(cluster);
    for (let turn = 0; turn < 10_000; turn++) {
      await keys.crash(cluster.ids[turn % 3] as string, turn);
      await cluster.advance(turn % 50 === 0 ? 1_900 : 0);
    }
    await keys.checkValues();
    expect(keys.entriesMax).toBeLessThan(50);
  },
);
