/** ProbeService: shows a client that this node is responsive, and reports the clock for start deadlines. */

import { ProbeServiceDefinition } from '../gen/kindred/v1/topology.ts';
import { type Service, service } from '../grpc-server/service.ts';

export function probeService(offeredMicros: () => number | undefined): Service {
  return service(
    ProbeServiceDefinition,
    { probe: async () => ({ clockMicros: offeredMicros() }) },
    { probe: 'none' },
    { alwaysOn: true },
  );
}
