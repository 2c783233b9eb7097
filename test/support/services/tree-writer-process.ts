/** Writes random records, persists its Merkle trees very frequently, and kills itself midway. Arguments: directory, seed. */

import { openEngine } from '../../../src/storage/engines/open-engine.ts';
import { SeededRandom } from '../fakes/seeded-random.ts';
import { isReplicaOf, partitions, placeOf, TreeNode } from './tree-node.ts';

const [path, seed] = process.argv.slice(2);
const random = new SeededRandom(Number(seed));
const node = await TreeNode.open(await openEngine({ kind: 'lsm', path: path as string }));
const rounds = random.between(20, 200);
for (let round = 0; round < rounds; round++) {
  // Write to one partition at a time, so that the others are idle.
  const busy = Math.floor(round / 15) % partitions;
  const around = random.below(400);
  const places = Array.from({ length: 16 }, (_, i) => placeOf(around + i)).filter(
    (place) => isReplicaOf(place) && place.partition === busy,
  );
  const writes = places.map((place) => node.put(place, `round ${round}`, { sync: random.percent(30) }));
  node.fire('store');
  if (random.percent(10)) node.fire('rebuild');
  if (random.percent(3)) node.pending.remove(placeOf(random.below(400)), () => true);
  if (random.percent(50)) await Promise.all(writes);
  await new Promise((resolve) => setImmediate(resolve));
}
process.kill(process.pid, 'SIGKILL');
