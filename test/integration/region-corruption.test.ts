/** @module-tag slow */

import { expect, onTestFinished, test } from 'vitest';
import { until } from '../support/clusters/real-cluster.ts';
import { ScheduledRegions } from '../support/clusters/scheduled-regions.ts';

const key = { bucket: 'default', key: Buffer.from('k') };
const eu = ['eu1', 'eu2'];

// The empty stores can't finish syncing without us1, and us1 can't restore its record without a response from one of them.
test('a region with empty disks syncs although the only other region has a corrupt record', async () => {
  const buckets = [{ name: 'default', copies: { eu: 2, us: 2 }, read_level: 'all', write_level: 'all' }];
  const cluster = await ScheduledRegions.plan({ eu: 2, us: 2 }, { buckets });
  onTestFinished(() => cluster.stop());
  await cluster.start();
  await cluster.ready();
  await cluster.on('us1').keyValue.put({ key, value: { data: Buffer.from('v') } });

  await cluster.stop([...eu, 'us1']);
  cluster.wipe(eu);
  await cluster.corruptRecords('us1');
  await cluster.start(['us1']);
  await until(async () => {
    const { replicas } = await cluster.on('us1').diagnostic.inspectKey({ key });
    return replicas.some(({ damaged }) => damaged);
  });

  await cluster.start(eu);
  await cluster.ready();
  const { versions } = await cluster.on('eu1').keyValue.get({ key });
  expect(versions).toMatchObject([{ body: { value: { data: Buffer.from('v') } } }]);
});
