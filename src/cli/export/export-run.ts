/** Exports a range of keys through any of several nodes: when one fails, the export goes on through the next, where it was. */

import type { ExportRequest } from '../../gen/kindred/v1/export.ts';
import type { ClusterClient } from '../client/client.ts';
import { CallFailure } from '../client/failure.ts';
import { type ExportedPart, ExportNode } from './export-stream.ts';
import { isPassing, RetryBudget } from './retry-budget.ts';

/**
 * Whether the node knows no such bucket only because its cluster map is older than the one with this number, which has it. That
 * happens after a restart.
 */
export function isOutdated({ reason, detail }: CallFailure, mapNumber: number): boolean {
  return reason === 'BUCKET_UNKNOWN' && (detail?.topologyEpoch ?? 0) < mapNumber;
}

/** Ends early, without an error, when `signal` is aborted. `mapNumber`: see `isOutdated`. Throws CallFailure. */
export async function* exportRange(
  client: ClusterClient,
  { range, resumeToken }: ExportRequest,
  signal: AbortSignal,
  mapNumber = 0,
): AsyncGenerator<ExportedPart, void, undefined> {
  const retryBudget = new RetryBudget(signal);
  let token = resumeToken;
  for (let attempt = 0; !signal.aborted; attempt++) {
    const endpoint = client.endpoints[attempt % client.endpoints.length] as string;
    const node = new ExportNode(client, endpoint);
    try {
      for await (const part of node.export({ range, resumeToken: token }, signal)) {
        retryBudget.renew();
        token = part.resumeToken;
        yield part;
        if (part.done) return;
      }
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof CallFailure) || !(isPassing(error) || isOutdated(error, mapNumber))) throw error;
      await retryBudget.pause(error);
    } finally {
      node.close();
    }
  }
}
