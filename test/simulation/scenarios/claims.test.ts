// @module-tag gate

/** An update's request ID gets at most one dot, whichever nodes receive its attempts. */

import { describe, expect, test } from 'vitest';
import { WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { at, increment, keyOf, names } from './harness/requests.ts';
import { localBucket, noAntiEntropy } from './harness/settings.ts';
import { type ClusterOptions, SimulatedCluster } from './harness/simulated-cluster.ts';

const unknown = { detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN, safeToRetry: true } };
const retry = { retry: true };
let cluster: SimulatedCluster;

async function start(options?: ClusterOptions): Promise<void> {
  cluster = await SimulatedCluster.start({ settings: noAntiEntropy, ...options });
}

function add(via: string, id: number, options: object = {}, key = 'k') {
  const request = { key: keyOf(key), changes: increment() };
  return cluster
    .node(via)
    .keyValue.update({ ...request, options: { requestId: Buffer.alloc(16, id), ...options } });
}

const count = (via = 'n1', key = 'k') => cluster.get(via, key, at('all'));
const claimsOf = (id: string) => cluster.node(id).server.parts.claimKeeper.table;
const hasGap = (id: string) => claimsOf(id).copy().gaps.length > 0;

/** Lets only `node` store an attempt, whose writes to the other replicas are delayed. */
async function strand(node: string) {
  const held = cluster.hold(({ from, call }) => from === node && call.$case === 'merge');
  await expect(add(node, 1)).rejects.toMatchObject(unknown);
  return held;
}

test.for([3, 5])(
  'one ID that reaches %i nodes at once counts once, and every call succeeds',
  async (nodes) => {
    await start({ nodes, replication: nodes, settings: { peers: { frame_bytes_max: 2 ** 26 } } });
    for (let id = 1; id <= 20; id++) await Promise.all([...cluster.ids, 'n1'].map((via) => add(via, id)));
    expect(await count()).toEqual(['20']);
  },
);

test('two attempts at once count once while the third replica is down', async () => {
  await start();
  await cluster.kill('n3');
  for (let id = 1; id <= 10; id++) await Promise.all([add('n1', id), add('n2', id)]);
  expect(await cluster.get('n1', 'k')).toEqual(['10']);
});

test('duplicates in the batch of a hot key count once', async () => {
  await start();
  await Promise.all(names(120).map((_, call) => add('n1', call >> 1)));
  expect(await count()).toEqual(['60']);
});

test('claims are released once their updates have met the level', async () => {
  await start();
  await Promise.all(names(50).map((key, id) => add(`n${(id % 3) + 1}`, id, {}, key)));
  await cluster.until(() => cluster.ids.every((id) => claimsOf(id).size === 0));
});

describe('a retry whose first attempt is only on an unreachable node', () => {
  const events = {
    'nothing else happens': async () => {},
    'the other nodes restart': async () => {
      await cluster.restart('n1');
      await cluster.restart('n2');
    },
    'the other nodes crash': async () => {
      await cluster.kill('n1', 'n2');
      await cluster.start('n1', 'n2');
    },
    'its caller retries for 12 minutes': async () => {
      for (const _ of names(2)) {
        await cluster.advance(360_000);
        await expect(add('n1', 1, retry)).rejects.toMatchObject(unknown);
      }
    },
  };

  test.for(Object.entries(events))('has an unknown outcome if %s', async ([, event]) => {
    await start();
    const held = await strand('n3');
    await cluster.cut('n3');
    await event();
    await expect(add('n1', 1, retry)).rejects.toMatchObject(unknown);
    await expect(add('n2', 1)).rejects.toMatchObject(unknown);

    held.release();
    await cluster.heal();
    expect(await add('n1', 1, retry)).toMatchObject({ report: { replayed: true } });
    expect(await count()).toEqual(['1']);
  });

  test('has an unknown outcome after the other nodes have crashed one by one, and copied their claims', async () => {
    await start();
    const held = await strand('n3');
    for (const id of ['n1', 'n2']) {
      await cluster.kill(id);
      await cluster.start(id);
      await cluster.until(() => !hasGap(id));
    }
    await cluster.cut('n3');
    await expect(add('n1', 1, retry)).rejects.toMatchObject(unknown);
    held.release();
  });

  test('has an unknown outcome at ONE', async () => {
    await start();
    await cluster.cut('n3');
    await add('n3', 1, at('one').options);
    await expect(add('n1', 1, at('one', retry).options)).rejects.toMatchObject(unknown);
  });

  test('has an unknown outcome in another region', async () => {
    await start({ regions: { eu: 3, us: 3 }, buckets: [localBucket('b', { eu: 3, us: 3 })] });
    await cluster.cut('us');
    await add('us1', 1, at('local-quorum').options, 'b:k');
    await expect(add('eu1', 1, at('local-quorum', retry).options, 'b:k')).rejects.toMatchObject(unknown);
    await cluster.heal();
    await add('eu1', 1, at('local-quorum', retry).options, 'b:k');
    expect(await count('eu1', 'b:k')).toEqual(['1']);
  });
});

test('a retry takes over the claim of a process that crashed before it wrote', async () => {
  await start();
  const held = cluster.hold(({ from, call }) => from === 'n3' && call.$case === 'read');
  const first = expect(add('n3', 1)).rejects.toThrow();
  await cluster.until(() => held.hasCaught() && claimsOf('n1').size + claimsOf('n2').size > 0);
  await cluster.kill('n3');
  await first;
  await expect(add('n1', 1, retry)).rejects.toMatchObject(unknown);
  held.release();
  await cluster.start('n3');
  expect(await add('n1', 1, retry)).toMatchObject({ report: { replayed: false } });
  expect(await count()).toEqual(['1']);
});

describe('with one node down, an update succeeds', () => {
  test.for(['kill', 'stop'] as const)("with its caller's own ID after a rolling %s", async (fault) => {
    await start();
    for (const [id, node] of [...cluster.ids, ...cluster.ids].entries()) {
      await cluster[fault](node);
      await add(cluster.anyNode.id, id, retry);
      await cluster.start(node);
      await cluster.until(() => !hasGap(node));
    }
    expect(await count()).toEqual(['6']);
  });

  test("with its caller's own ID after a clean stop of all nodes", async () => {
    await start();
    await cluster.stop(...cluster.ids);
    await cluster.start('n1', 'n2');
    await expect(add('n1', 1, retry)).resolves.toBeDefined();
  });

  test('after a power failure, at once if it is a first attempt, and otherwise after ten minutes', async () => {
    await start();
    await cluster.powerOff(...cluster.ids);
    await cluster.start('n1', 'n2');
    const startByMicros = cluster.node('n1').server.parts.clock.now + 60_000_000;
    await add('n1', 1, { startByMicros });
    await expect(add('n1', 2, retry)).rejects.toMatchObject(unknown);
    await cluster.advance(600_000);
    await add('n1', 2, retry);
    expect(await cluster.get('n1', 'k')).toEqual(['2']);
  });
});

test('an update returns the increments that its coordinator has missed', async () => {
  await start();
  await add('n1', 1, at('all').options);
  cluster.hold(({ to, call }) => to === 'n1' && call.$case === 'merge');
  await add('n2', 2);
  expect(await add('n1', 3)).toMatchObject({ value: { count: '3' } });
});
