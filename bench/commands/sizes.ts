/** `bench sizes` measures unary puts and gets for each value size, on both storage engines and on etcd. */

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

/** Returns exit code 1 if an operation failed. */
export async function runSizes(session: Session, options: SizesOptions): Promise<number> {
  const results: LoadRowResult[] = [];
  // Go from small to large, because the compaction backlog from large values would slow down the small ones.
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
