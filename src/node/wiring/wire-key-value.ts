/** KeyValueService, with what it needs of the node. Part of the composition root. */

import { type KeyValueService, keyValueService } from '../../api/key-value/key-value-service.ts';
import type { ScanDependencies } from '../../api/scan/scan-stream.ts';
import type { Config } from '../../config/config.ts';
import type { Coordinator } from '../../coordinator/coordinator.ts';
import type { ContextTokens } from '../../core/causality/record-codec.ts';
import type { HotSpots } from '../../core/traffic/hot-spots.ts';
import type { KeyOperations } from '../../linearizable/key-operation.ts';
import type { Foundation } from '../foundation.ts';
import type { ReplicaParts } from './wire-replica.ts';

export function wireKeyValue(
  { env, metrics, layout, admission, access }: Foundation,
  parts: {
    readonly replica: ReplicaParts;
    readonly coordinator: Coordinator;
    readonly keyOperations: KeyOperations;
    readonly tokens: ContextTokens;
    readonly scans: ScanDependencies;
    readonly hotSpots: HotSpots;
    readonly reportIncident: (error: unknown) => string;
  },
  { dataTypes, limits, timeouts }: Config,
): KeyValueService {
  const { replica, coordinator, keyOperations, tokens, scans, hotSpots, reportIncident } = parts;
  return keyValueService(
    {
      env,
      admission,
      coordination: coordinator,
      keyOperations,
      membersMax: dataTypes.membersMax,
      buckets: layout.buckets,
      tokens,
      scans,
      layoutVersion: () => layout.version,
      openDataTypes: (deadlineMs) => replica.dataTypes.open(deadlineMs),
      openGroups: (deadlineMs) => replica.groups.open(deadlineMs),
      isFull: (bucket) => replica.storedBytes.isFull(bucket),
      metrics,
      reportIncident,
      hotSpots,
      audit: access.audit,
    },
    { ...timeouts, limits, pipelineOperationsMax: limits.pipelineOperationsMax },
  );
}
