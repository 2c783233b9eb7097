/** Numbers that don't fit into a protobuf field are rejected with a message. They must not crash a command. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';

let cluster: LocalNodes;

beforeAll(async () => {
  cluster = await startLocalNodes(1, { buckets: [{ name: 'default', replication: 1 }] });
});
afterAll(() => cluster.stop());

const above32Bits = String(2n ** 32n);
const above64Bits = String(2n ** 64n);

test.each([
  `get k --replicas ${above32Bits}`,
  `put k v --replicas ${above32Bits}`,
  `scan --replicas ${above32Bits}`,
  `bench --replicas ${above32Bits}`,
  `delete --prefix k --keys-per-second ${above32Bits}`,
  `divergence --sample ${above32Bits}`,
  `scan --limit ${above64Bits}`,
  `put k v --if-revision ${above64Bits}`,
  `repair --bytes-per-second ${above64Bits}`,
  `access quota default --stored-bytes ${above64Bits}`,
  `access identity shop --operations-per-second ${above64Bits}`,
  `put k v --ttl ${above64Bits}s`,
])('%s is a usage error', async (line) => {
  const { code, err } = await runCommandLine(cluster.nodes[0]?.address ?? '', line.split(' '));
  expect([code, err]).toEqual([2, expect.stringMatching(/must be/)]);
});
