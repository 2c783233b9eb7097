/**
 * A scan that outlives its node: when the node dies or drains, the scan goes on after its last message, through another endpoint,
 * or through the same one once it is back.
 */

import { KeyValueServiceDefinition, type ScanRequest, type ScanResponse } from '../../gen/kindred/v1/kv.ts';
import type { ClusterClient } from './client.ts';
import { CallFailure } from './failure.ts';

/** A node usually tells every second how far it is. One that is silent for so long is left. */
const silentMsMax = 60_000;
/** The scan fails when it has not come any further for so long. */
const stuckMsMax = 60_000;
const retryMs = 500;
/** Too few replicas answered, or nodes are busy. Any other failure would come again. */
const passingCodes: ReadonlySet<string> = new Set([
  'UNAVAILABLE',
  'ABORTED',
  'DEADLINE_EXCEEDED',
  'RESOURCE_EXHAUSTED',
]);

/** `finished`: there is no more. `limit`: there were as many rows as the request allows. `stopped`: `stop` was asked for. */
export type ScanEnd = 'finished' | 'limit' | 'stopped';

/**
 * Has `take` look at one message after the other. `request` has the token of the last one, so that it says where to go on, and its limit is what is
 * left of it. Throws CallFailure when no node can be reached at first, and when a node refuses.
 */
export async function scanThrough(
  client: ClusterClient,
  request: ScanRequest,
  stop: AbortSignal,
  take: (message: ScanResponse) => Promise<void>,
): Promise<ScanEnd> {
  const hasLimit = request.limit > 0;
  let movedMs = performance.now();
  let hasBegun = false;
  for (let attempt = 0; ; attempt++) {
    const endpoint = client.endpoints[attempt % client.endpoints.length] as string;
    try {
      const end = await client.at(endpoint, false, async (node): Promise<ScanEnd | undefined> => {
        const messages = node.stream(KeyValueServiceDefinition, 'scan', request, { stop, silentMsMax });
        for await (const message of messages) {
          hasBegun = true;
          await take(message);
          movedMs = performance.now();
          request.resumeToken = message.resumeToken;
          if (message.done) return 'finished';
          if (!hasLimit) continue;
          request.limit -= message.rows.length;
          if (request.limit === 0) return 'limit';
        }
        return stop.aborted ? 'stopped' : undefined;
      });
      if (end !== undefined) return end;
    } catch (error) {
      if (stop.aborted) return 'stopped';
      if (!(error instanceof CallFailure) || !(error.isOfThisEndpoint || passingCodes.has(error.code)))
        throw error;
      const isRound = (attempt + 1) % client.endpoints.length === 0;
      if (isRound && (!hasBegun || performance.now() - movedMs > stuckMsMax)) throw error;
      if (!isRound) continue;
    }
    await new Promise((resolve) => setTimeout(resolve, retryMs));
  }
}
