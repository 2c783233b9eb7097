/** `bench sizes`: which engine for which size of values. Puts and gets, unary, on nodes with each of the two, and on etcd. */

import {
  conclude,
  type InterleavedOptions,
  interleaved,
  type LoadRow,
  type LoadRowResult,
} from '../interleaved.ts';
import type { Session } from '../session.ts';
import { plainLoad } from './load.ts';
import { keysOfSize, sizeText } from './matrix.ts';

export interface SizesOptions extends InterleavedOptions {
  readonly valueBytes: readonly number[];
}

const systems = ['kindred-lsm', 'kindred-btree', 'etcd'] as const;
const operations = { put: { update: 1 }, get: { read: 1 } } as const;
const connections = 12;
const inFlight = 4;

/** The exit code: 1 when an operation failed. */
export async function runSizes(session: Session, options: SizesOptions): Promise<number> {
  const results: LoadRowResult[] = [];
  // One size after the other: what large values leave behind for compaction would slow the small ones.
  for (const valueBytes of [...options.valueBytes].sort((a, b) => a - b)) {
    results.push(...(await interleaved(session, rowsOf(valueBytes), options)));
  }
  const heading = `QUORUM, ${connections} connections with ${inFlight} in flight`;
  return conclude(session, 'sizes', heading, { options, rows: results });
}

function rowsOf(valueBytes: number): LoadRow[] {
  return Object.entries(operations).flatMap(([name, shares]) =>
    systems.map(
      (system): LoadRow => ({
        system,
        name: `${name} ${sizeText(valueBytes)}`,
        spec: {
          ...plainLoad,
          target: system === 'etcd' ? 'etcd' : 'kindred',
          mix: { shares, distribution: 'uniform' },
          keys: keysOfSize(valueBytes),
          valueBytes,
          connections,
          arrivals: { kind: 'closed', inFlight },
        },
      }),
    ),
  );
}
