/** Exports and imports records. Part of the composition root. */

import { RevisionAdvance } from '../../api/linearizable/revision-advance.ts';
import { exportService } from '../../api/transfer/export-service.ts';
import type { Config } from '../../config/config.ts';
import type { Service } from '../../grpc-server/service.ts';
import type { NodeParts } from './wiring.ts';

export function wireExport(parts: NodeParts, { timeouts, limits }: Config): Service {
  const { layout, keyValue, dataTypes, groups, storedBytes } = parts;
  return exportService(
    {
      ...parts,
      buckets: layout.buckets,
      revisions: new RevisionAdvance(parts.reconfiguration.administration, layout),
      coordination: parts.coordinator,
      operations: keyValue.operations,
      layoutVersion: () => layout.version,
      openDataTypes: (deadlineMs) => dataTypes.open(deadlineMs),
      openGroups: (deadlineMs) => groups.open(deadlineMs),
      audit: parts.access.audit,
      isFull: (bucket) => storedBytes.isFull(bucket),
    },
    { ...timeouts, limits },
  );
}
