/** `bench ycsb` runs workloads A, B, C, D and F with unary calls, at QUORUM or with linearizable reads. */

import { conclude, type InterleavedOptions, interleaved, type LoadRow } from '../interleaved.ts';
import type { Session } from '../session.ts';
import { plainLoad } from './load.ts';
import { type YcsbName, ycsb } from './ycsb.ts';

export const ycsbSystems = ['kindred', 'etcd'] as const;

export interface YcsbOptions extends InterleavedOptions {
  readonly systems: readonly (typeof ycsbSystems)[number][];
  readonly workloads: readonly YcsbName[];
  readonly keys: number;
  readonly valueBytes: number;
  readonly connections: number;
  readonly inFlight: number;
}

/** Returns exit code 1 if an operation failed. */
export async function runYcsb(session: Session, options: YcsbOptions): Promise<number> {
  const { keys, valueBytes, connections, inFlight } = options;
  const rows = options.workloads.flatMap((name) =>
    options.systems.map(
      (system): LoadRow => ({
        system,
        name: `${name}, ${ycsb[name].title}`,
        spec: {
          ...plainLoad,
          target: system,
          mix: ycsb[name],
          keys,
          valueBytes,
          connections,
          arrivals: { kind: 'closed', inFlight },
        },
      }),
    ),
  );
  const results = await interleaved(session, rows, options);
  const heading = `YCSB, ${keys.toLocaleString('en')} keys of ${valueBytes} bytes; ${connections} connections with ${inFlight} in flight`;
  return conclude(session, 'ycsb', heading, { options, rows: results });
}
