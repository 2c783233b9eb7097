/** A request ID names one write in sibling and last-write-wins buckets, whatever happens between its attempts. */

import { describe, expect, test } from 'vitest';
import { BlindWrite, ErrorReason, WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { at, collect, increment, keyOf, names } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const buckets = [{ name: 'latest', conflict_policy: 'last-write-wins' }];
const keys = ['k', 'latest:k'];
const requestId = Buffer.alloc(16, 1);
const first = { options: { requestId, retry: false } };
const retry = { options: { requestId, retry: true } };
const unmarked = { options: { requestId } };
const ownId = (byte: number) => ({ options: { requestId: Buffer.alloc(16, byte), retry: true } });
const forgotten = {
  detail: {
    reason: ErrorReason.ERROR_REASON_REQUEST_FORGOTTEN,
    writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN,
  },
};

async function putAndReplace(cluster: SimulatedCluster, via = 'n1'): Promise<void> {
  for (const key of keys) {
    await cluster.put('n1', key, 'old', first);
    await cluster.put(via, key, 'new');
  }
}

async function expectReplay(cluster: SimulatedCluster, via: string, how: object): Promise<void> {
  for (const key of keys) {
    expect((await cluster.put(via, key, 'old', how)).report?.replayed).toBe(true);
    expect(await cluster.get(via, key)).toEqual(['new']);
  }
}

test('a retry is recognized after a rolling restart and a power failure', async () => {
  const cluster = await SimulatedCluster.start({ buckets });
  const count = (how?: object) =>
    cluster.node('n2').keyValue.update({ key: keyOf('count'), changes: increment(), ...how });
  await putAndReplace(cluster);
  await count(first);
  for (let byte = 2; byte < 42; byte++) await count({ options: { requestId: Buffer.alloc(16, byte) } });
  for (const node of cluster.ids) await cluster.restart(node);
  await expectReplay(cluster, 'n2', retry);

  await cluster.powerOff(...cluster.ids);
  await cluster.start(...cluster.ids);
  await expectReplay(cluster, 'n3', retry);
  expect((await count(retry)).report?.replayed).toBe(true);
  expect(await cluster.get('n1', 'count')).toEqual(['41']);

  await cluster.kill('n1');
  for (const key of keys)
    expect((await cluster.put('n2', key, 'last', ownId(99))).report?.replayed).toBe(false);
});

test('an unmarked retry is recognized by a replica that has skipped its first attempt', async () => {
  const cluster = await SimulatedCluster.start({ buckets });
  await cluster.stop('n3');
  await putAndReplace(cluster);
  await cluster.start('n3');
  await cluster.inSync(...keys);
  await expectReplay(cluster, 'n3', unmarked);
});

test('a retry is recognized by a replica that has missed everything', async () => {
  const settings = { anti_entropy: { enabled: false }, hints: { bytes_max: 0 } };
  const cluster = await SimulatedCluster.start({ buckets, settings });
  await cluster.stop('n3');
  await putAndReplace(cluster);
  await cluster.start('n3');
  await expectReplay(cluster, 'n3', unmarked);
});

test("a retry doesn't undo a last-write-wins put whose coordinator has missed the first attempt", async () => {
  const settings = { anti_entropy: { enabled: false }, hints: { bytes_max: 0 } };
  const cluster = await SimulatedCluster.start({ buckets, settings });
  await cluster.stop('n3');
  await cluster.put('n1', 'latest:k', 'old', first);
  await cluster.start('n3');
  await cluster.put('n3', 'latest:k', 'new');
  await cluster.kill('n1');
  expect((await cluster.put('n3', 'latest:k', 'old', retry)).report?.replayed).toBe(true);
  expect(await cluster.get('n2', 'latest:k')).toEqual(['new']);
});

test("a first attempt on a cut-off replica doesn't outlive a delete, even after the retry window", async () => {
  const cluster = await SimulatedCluster.start();
  await cluster.put('n1', 'k', 'before', at('all'));
  await cluster.cut('n3');
  await cluster.put('n3', 'k', 'old', at('one', first.options));
  await cluster.put('n1', 'k', 'between');
  await cluster.put('n1', 'k', 'old', retry);
  await cluster.delete('n1', 'k');
  await cluster.advance(660_000);
  await cluster.heal();
  await cluster.inSync('k');
  expect(await cluster.get('n3', 'k')).toEqual([]);
});

describe('a deleted first attempt that a replica still has', () => {
  async function strand(): Promise<SimulatedCluster> {
    const settings = { anti_entropy: { enabled: false }, hints: { bytes_max: 0 } };
    const cluster = await SimulatedCluster.start({ settings });
    let isLost = true;
    cluster.hold(({ from, to, call }) => isLost && [from, to].includes('n3') && call.$case === 'merge');
    await cluster.put('n3', 'k', 'old', at('one', first.options));
    await cluster.cut('n3');
    await cluster.put('n1', 'k', 'old', retry);
    await cluster.delete('n1', 'k');
    await cluster.heal();
    isLost = false;
    return cluster;
  }

  test("isn't exported", async () => {
    const cluster = await strand();
    const pages = await collect(cluster.node('n3').exports.export({ range: {} }));
    const versions = pages.flatMap(({ records }) => records).flatMap((record) => record.versions);
    expect(versions.filter(({ version }) => version?.body?.$case === 'value')).toEqual([]);
  });

  test("doesn't stop a put that requires an absent key", async () => {
    const cluster = await strand();
    await cluster.put('n3', 'k', 'new', {
      causality: { $case: 'blind', value: BlindWrite.BLIND_WRITE_REJECT },
    });
    expect(await cluster.get('n1', 'k')).toEqual(['new']);
  });
});

test('new replicas get the history, so they recognize retries and accept new IDs', async () => {
  const cluster = await SimulatedCluster.start();
  const moved = names(8);
  for (const key of moved) {
    await cluster.put('n1', key, 'old', first);
    await cluster.put('n1', key, 'new');
  }
  await cluster.change('n1', { add: ['n4', 'n5', 'n6'] });
  await cluster.stop('n2');
  for (const key of moved) {
    await cluster.put('n4', key, 'old', retry);
    expect(await cluster.get('n4', key)).toEqual(['new']);
    await cluster.put('n4', key, 'last', ownId(2));
  }
});

describe('before a new disk has copied the history', () => {
  async function replaceDisk(): Promise<SimulatedCluster> {
    const cluster = await SimulatedCluster.start({ buckets });
    await cluster.put('n1', 'written-once', 'v');
    await cluster.stop('n3');
    await putAndReplace(cluster);
    await cluster.start('n3');
    await cluster.inSync(...keys);
    await cluster.wipe('n2');
    cluster.hold(({ call }) => call.$case === 'readAttempts');
    await cluster.start('n2');
    await cluster.inSync(...keys, 'written-once');
    await cluster.advance(30_000);
    return cluster;
  }

  test('a retry fails only if the one replica that knows its first attempt is down', async () => {
    const cluster = await replaceDisk();
    await cluster.kill('n1');
    for (const key of keys)
      await expect(cluster.put('n3', key, 'old', retry)).rejects.toMatchObject(forgotten);
    // These keys have no replaced writes, so the gap can't hide an attempt.
    for (const key of ['written-once', 'absent']) await cluster.put('n3', key, 'v', ownId(2));

    await cluster.start('n1');
    await expectReplay(cluster, 'n3', retry);
    await cluster.put('n3', 'k', 'last', ownId(3));
  });

  test('exception: an unmarked retry is applied again if a new disk and a stopped replica hide its first attempt', async () => {
    const cluster = await replaceDisk();
    await cluster.kill('n1');
    for (const key of keys) {
      await cluster.put('n3', key, 'old', unmarked);
      expect(await cluster.get('n3', key)).toEqual(['old']);
    }
  });
});

describe('a new disk copies the history of its peers', () => {
  const add = (cluster: SimulatedCluster, how: object = {}) =>
    cluster.node('n1').keyValue.update({ key: keyOf('counter'), changes: increment(), ...how });

  async function replaceDisks(...ids: string[]): Promise<SimulatedCluster> {
    const cluster = await SimulatedCluster.start({ buckets });
    await putAndReplace(cluster);
    await add(cluster, unmarked);
    await Promise.all(names(80).map((_, byte) => add(cluster, ownId(byte + 10))));
    for (const id of ids) {
      await cluster.wipe(id);
      await cluster.start(id);
      const { storeState, store } = cluster.node(id).server.parts;
      await cluster.until(
        () => storeState.isComplete && store.attempts.gapsNoted > 0 && !store.attempts.hasGap,
      );
    }
    return cluster;
  }

  test("so a write with its caller's own ID succeeds while another node is down", async () => {
    const cluster = await replaceDisks('n3');
    await cluster.stop('n2');
    await expect(cluster.put('n1', 'k', 'next', ownId(2))).resolves.toBeDefined();
    await expect(add(cluster, ownId(3))).resolves.toMatchObject({ value: { count: '82' } });
  });

  test('so an unmarked retry counts once after all disks were replaced one by one', async () => {
    const cluster = await replaceDisks('n1', 'n2', 'n3');
    await expect(add(cluster, unmarked)).resolves.toMatchObject({ value: { count: '81' } });
  });
});
