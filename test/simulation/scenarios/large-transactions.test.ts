/** Small transaction requests on large values, whose memory admission control doesn't see. */

import { expect, test, vi } from 'vitest';
import { bank, put, remove, withGeneratedId, withId } from '../../support/transaction-parts.ts';
import { names } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const keys = names(24);

/** The leader has room for four of the values. */
async function start() {
  const settings = { limits: { bytes_in_flight_max: 5 * 2 ** 20 } };
  const cluster = await SimulatedCluster.start({ buckets: [bank], settings });
  await cluster.advance(3_000);
  const { keyValue } = cluster.anyNode;
  for (const name of keys) await cluster.put('n1', `bank:${name}`, 'x'.repeat(5 * 2 ** 16));
  await keyValue.transact({ mutations: [put('small', '1')], ...withGeneratedId(0) });
  await cluster.advance(100);
  return { cluster, keyValue };
}

test.for([
  ['tries the journal', withGeneratedId],
  ['uses two-phase commit', withId],
] as const)('a transaction that %s holds only a few large values at once', async ([, idOf]) => {
  const { cluster, keyValue } = await start();
  let keysMax = 0;
  for (const { acceptor, leaders } of cluster.running.map(({ server }) => server.parts)) {
    const own = acceptor.own.bind(acceptor);
    vi.spyOn(acceptor, 'own').mockImplementation((...call) => {
      keysMax = Math.max(keysMax, leaders.keysBusy);
      return own(...call);
    });
  }
  expect(await keyValue.transact({ mutations: keys.map(remove), ...idOf(1) })).toMatchObject({
    applied: true,
  });
  await cluster.advance(1_000);
  expect(keysMax).toBeLessThanOrEqual(4);
  for (const name of keys) expect(await cluster.get('n2', `bank:${name}`)).toEqual([]);
});

test('large transactions lock their keys one after the other, and a small one overtakes them', async () => {
  const { cluster, keyValue } = await start();
  const groups = [keys.slice(0, 12), keys.slice(12), ['small']];
  const locked: number[] = [];
  cluster.anyNode.server.parts.acceptor.onLock((recordKey) => {
    const name = Buffer.from(recordKey).toString().slice('bank:'.length);
    locked.push(groups.findIndex((group) => group.includes(name)));
  });
  await Promise.all(
    groups.map((group, at) => keyValue.transact({ mutations: group.map(remove), ...withId(at) })),
  );
  expect(locked.slice(0, 14)).toContain(2);
  expect(new Set(locked.slice(-9)).size).toBe(1);
});
