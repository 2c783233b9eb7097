import { expect, test } from 'vitest';
import { softwareVersion } from '../../../src/config/software-version.ts';
import { baseFormat } from '../../../src/core/format-numbers.ts';
import { releaseWith } from './harness/releases.ts';
import { partitions, SimulatedCluster } from './harness/simulated-cluster.ts';

test('nodes exchange state, pick up the new generation of a restarted peer, and reject another cluster', async () => {
  const members = ['n1', 'n2', 'n3'].map((id) => ({ id, host: id, zone: `zone-${id}` }));
  const cluster = new SimulatedCluster({ settings: { members } });
  const gossipOf = (id: string) => cluster.node(id).server.parts.peers.gossip;
  const knowsLoad = (id: string, peer: string) => gossipOf(id).state.get(peer, 'load') !== undefined;
  await cluster.start('n1', 'n2');
  await cluster.until(() => knowsLoad('n1', 'n2') && knowsLoad('n2', 'n1'));
  const { state } = gossipOf('n1');
  expect(state.get('n2', 'address')).toBe('n2 7400 7500 7600');
  expect(state.get('n2', 'zone')).toBe('zone-n2');
  expect(state.get('n2', 'version')).toBe(softwareVersion);
  expect(state.get('n2', 'layout')).toMatch(/^[0-9a-f]{16}$/);
  expect(state.get('n2', 'layout')).toBe(state.get('n1', 'layout'));

  const { generation } = state.digestOf('n2');
  await cluster.restart('n2');
  await cluster.until(() => state.digestOf('n2').generation > generation && knowsLoad('n1', 'n2'));

  // An empty store that waits for a founding would not even start to gossip.
  cluster.program = releaseWith(baseFormat);
  cluster.node('n3').configure({ cluster: { id: 'other', partitions } });
  cluster.node('n3').start();
  await cluster.until(() => ['n1', 'n3'].every((id) => gossipOf(id).counters.rejected > 0));
  expect(state.entriesOf('n3')).toEqual([]);
  expect(gossipOf('n3').state.entriesOf('n1')).toEqual([]);
  expect(gossipOf('n1').counters.malformedFrames).toBe(0);
});
