/**
 * Detects leaks and endless repair. Once the clients are done and the replicas have converged, no node may have requests or peer
 * calls in flight, or pending repairs, hints or request timers.
 *
 * The input is `snapshot.gauges` from src/node/node-view.ts. A missing gauge is a violation, because it can't be checked.
 *
 * Not checked: cumulative gauges such as `damaged_reads`, connections (which clients may keep open), and the epoch store.
 */

import type { Violation } from './history.ts';

export interface RestingNode {
  readonly node: string;
  /** Empty if the node is not running. */
  readonly gauges: Readonly<Record<string, number>>;
}

/** Gauges that must exist and be 0. */
const mustBeZero: readonly (readonly [gauge: string, what: string])[] = [
  ['requests_in_flight', 'requests in flight'],
  ['request_bytes_in_flight', 'bytes of requests in flight'],
  ['peer_calls_in_flight', 'calls to peers in flight'],
  ['repairs_pending', 'pending repairs'],
  ['hint_bytes', 'bytes of hints'],
];

/** Gauges that must be 0 if they exist. */
const zeroIfThere: readonly (readonly [gauge: string, what: string])[] = [
  ['keys_pending', 'keys with a pending disk write'],
  ['hints_pending', 'hints'],
  ['timers_pending', 'request timers'],
];

/** `atMs` is when the gauges were sampled. */
export function resourcesAtRest(nodes: readonly RestingNode[], atMs = 0): readonly Violation[] {
  const violations: Violation[] = [];
  const report = (message: string): void => {
    violations.push({ checker: 'resources-at-rest', message, bucket: '', key: '', attempts: [], atMs });
  };
  for (const { node, gauges } of nodes) {
    if (Object.keys(gauges).length === 0) {
      report(`${node} reports no gauges because it is not running`);
      continue;
    }
    for (const [gauge, what] of mustBeZero) {
      const value = gauges[gauge];
      if (value === undefined) report(`${node} does not report ${gauge}`);
      else if (value !== 0) report(`${node} still has ${value} ${what} when idle`);
    }
    for (const [gauge, what] of zeroIfThere) {
      const value = gauges[gauge] ?? 0;
      if (value !== 0) report(`${node} still has ${value} ${what} when idle`);
    }
  }
  return violations;
}
