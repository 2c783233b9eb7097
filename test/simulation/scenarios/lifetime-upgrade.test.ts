/** Lifetimes have names only once no member runs the previous release, which couldn't read them. */

import { expect, test } from 'vitest';
import { previousRelease, releaseCommits } from '../../../tools/releases.ts';
import { releasedProgram, thisRelease } from '../world/node-program.ts';
import { at, collect, increment, keyOf, ttl } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

function add(cluster: SimulatedCluster, via: string, name: string) {
  return cluster
    .node(via)
    .keyValue.update({ key: keyOf(name), changes: increment(), ttl: { seconds: 60 }, ...at('all') });
}

test('values continue through an upgrade, and an import of named lifetimes waits for it', {
  tags: 'slow',
}, async () => {
  const source = await SimulatedCluster.start({ nodes: 1 });
  await add(source, 'n1', 'imported');
  const exported = await collect(source.node('n1').exports.export({ range: { bucket: 'default' } }));
  const cluster = await SimulatedCluster.start({
    program: await releasedProgram(releaseCommits[previousRelease]),
  });
  async function* messages() {
    yield { records: exported.flatMap(({ records }) => records) };
  }
  const importFailures = async () =>
    (await collect(cluster.node('n1').exports.import(messages()))).flatMap(({ failures }) => failures);
  cluster.program = thisRelease;
  await cluster.restart('n1');
  await cluster.advance(5_000);

  for (const via of ['n1', 'n2']) await add(cluster, via, 'counter');
  await cluster.put('n1', 'value', 'old', { ...ttl(600), ...at('all') });
  await cluster.put('n1', 'value', 'new', { inheritsExpiry: true, ...at('all') });
  expect([await cluster.get('n3', 'counter'), await cluster.get('n3', 'value')]).toEqual([['2'], ['new']]);
  expect(await importFailures()).toMatchObject([{ status: { message: expect.stringContaining('upgrade') } }]);

  for (const id of ['n2', 'n3']) await cluster.restart(id);
  await cluster.until(() => cluster.running.every(({ server }) => server.parts.version.isUpgraded));
  expect(await importFailures()).toEqual([]);
  expect((await add(cluster, 'n3', 'counter')).value?.count).toBe('3');
  await cluster.advance(60_000);
  expect((await add(cluster, 'n2', 'counter')).value?.count).toBe('1');
});
