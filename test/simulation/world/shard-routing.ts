/** Each simulated process has a host of its own, but the shards of a machine share one host name and differ in their ports. */

import { shardId } from '../../../src/core/layout/machines.ts';
import type { Network } from '../../../src/env/network.ts';
import { defaultPorts } from './node-config.ts';

/** Routes each peer port of a machine with shards to that shard's host. */
export function routedToShards(network: Network, hasShards: (host: string) => boolean): Network {
  return {
    listen: (address, accept) => network.listen(address, accept),
    dial: (address, channel) => {
      const shard = shardId(address.host, address.port - defaultPorts.peerPort);
      return network.dial(hasShards(address.host) ? { ...address, host: shard } : address, channel);
    },
  };
}
