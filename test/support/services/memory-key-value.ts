/** A node's key-value service, with a `MemoryCoordination` in place of its coordinator and replicas. */

import type { Config } from '../../../src/config/config.ts';
import { ClusterTime } from '../../../src/core/causality/cluster-time.ts';
import { Admission } from '../../../src/grpc-server/admission.ts';
import { buildKeyValue, type KeyValueParts } from '../../../src/node/build-key-value.ts';
import { MemoryCoordination } from './memory-coordination.ts';
import { memoryScans } from './memory-scans.ts';
import { type NodeOptions, type WiredNode, wiredNode } from './wired-node.ts';

export interface MemoryKeyValue extends WiredNode, KeyValueParts {
  readonly coordination: MemoryCoordination;
  /** The unexpected errors of requests. */
  readonly incidents: unknown[];
}

interface Changes extends Partial<Pick<Parameters<typeof buildKeyValue>[1], 'keyOperations' | 'audit'>> {
  /** These skip validation, so that a test can reach a limit with a few small requests. */
  readonly limits: Partial<Config['limits'] & Config['timeouts']>;
}

export async function memoryKeyValue(
  options: NodeOptions,
  { limits, keyOperations, audit }: Changes,
): Promise<MemoryKeyValue> {
  const wired = await wiredNode({
    members: ['n1', 'n2', 'n3', 'n4'].map((id) => ({ id, zone: `zone-${id}` })),
    ...options,
  });
  const { env, config } = wired;
  const coordination = new MemoryCoordination(() => env.clock.wallMicros());
  const incidents: unknown[] = [];
  const node = {
    ...wired,
    config: {
      ...config,
      limits: { ...config.limits, ...limits },
      timeouts: { ...config.timeouts, ...limits },
    },
    admission: new Admission({ env }, { ...config.limits, ...limits }),
    // The node's own time would be in doubt, because no peer confirms it.
    clusterTime: new ClusterTime(env.clock),
    scans: memoryScans(coordination),
    reportIncident: (error: unknown) => `incident-${incidents.push(error)}`,
  };
  const operations = { coordination, keyOperations: keyOperations ?? wired.keyCoordinator, audit };
  return { ...node, ...buildKeyValue(node, operations), coordination, incidents };
}
