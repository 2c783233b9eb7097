/** Wires the copying of whole partitions between nodes. */

import type { Config } from '../../config/config.ts';
import type { Peers } from '../../membership/peers.ts';
import { type CopyPartitions, PartitionCopy } from '../../reconfiguration/rebalance/partition-copy.ts';
import { type RangeCalls, rangeCalls } from '../../reconfiguration/rebalance/range-calls.ts';
import type { Foundation } from '../foundation.ts';
import type { ReplicaParts } from './wire-replica.ts';

export function wirePartitionCopy(
  { env, layout, background, keyHash64 }: Foundation,
  { replica: { records, trees }, peers }: { readonly replica: ReplicaParts; readonly peers: Peers },
  { background: { keysPerSecond } }: Config,
): CopyPartitions {
  const throttle = background.throttle('rebuild');
  const dependencies = { env, layout, keyHash64, records, trees, peers, throttle, keysPerSecond };
  return (request, signal) => new PartitionCopy(dependencies, request, signal).run();
}

export function partitionCopyCalls({ layout }: Foundation, { store }: ReplicaParts): RangeCalls {
  return rangeCalls({ layout, records: store.records });
}
