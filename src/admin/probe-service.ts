/** ProbeService: shows a client that this node is responsive, and reports its identity and the clock for start deadlines. */

import { ProbeServiceDefinition } from '../gen/kindred/v1/topology.ts';
import { type Service, service } from '../grpc-server/service.ts';

export function probeService(offeredMicros: () => number | undefined, identity: number): Service {
  return service(
    ProbeServiceDefinition,
    { probe: async () => ({ clockMicros: offeredMicros(), identity }) },
    { probe: 'none' },
    { alwaysOn: true },
  );
}
