/**
 * Totals of the key operations that clients sent to this node, for health reports. Unlike the request metrics, they exclude
 * forwarded operations and the reads of scans, so the totals of all members add up to the traffic of the cluster.
 */

import { Distribution } from './instruments.ts';

const writeMethods = new Set(['Put', 'Delete', 'Touch', 'Update']);
/** The status codes of invalid requests and failed conditions, which say nothing about the health of the cluster. */
const callerCodes = new Set([
  'INVALID_ARGUMENT',
  'NOT_FOUND',
  'FAILED_PRECONDITION',
  'UNAUTHENTICATED',
  'PERMISSION_DENIED',
]);

export class ClientOperations {
  reads = 0;
  writes = 0;
  errors = 0;
  readsWithSiblings = 0;
  /** In seconds. */
  readonly latency: Distribution;

  constructor(latencyBoundsSeconds: readonly number[]) {
    this.latency = new Distribution(latencyBoundsSeconds);
  }

  /** Ignores methods that aren't key operations. Omit `seconds` for a request that was rejected before it started. */
  ended(method: string, code: string, reason: string, seconds?: number): void {
    if (method === 'Get') this.reads++;
    else if (writeMethods.has(method)) this.writes++;
    else return;
    if (seconds !== undefined) this.latency.observe(seconds);
    if (code !== 'OK' && !callerCodes.has(code) && reason !== 'TOO_LARGE') this.errors++;
  }
}
