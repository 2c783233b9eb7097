/** Exports and imports records. Part of the composition root. */

import { RevisionAdvance } from '../../api/linearizable/revision-advance.ts';
import { exportService } from '../../api/transfer/export-service.ts';
import type { Config } from '../../config/config.ts';
import type { Service } from '../../grpc-server/service.ts';
import type { NodeParts } from './wiring.ts';

export function wireExport(parts: NodeParts, { timeouts }: Config): Service {
  const { layout, keyValue, admission, coordinator, reconfiguration } = parts;
  const revisions = new RevisionAdvance(reconfiguration.administration, layout);
  return exportService({ ...keyValue.node, admission, coordinator, revisions }, timeouts);
}
