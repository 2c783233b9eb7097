/**
 * `bench matrix` measures Kindred's throughput for each combination of value size, consistency level and durability, and for each
 * key count with 100-byte values.
 */

import { ConsistencyLevel, Durability } from '../../src/gen/kindred/v1/types.ts';
import {
  conclude,
  type InterleavedOptions,
  interleaved,
  type LoadRow,
  type LoadRowResult,
} from '../interleaved.ts';
import type { Session } from '../session.ts';
import { plainLoad } from './load.ts';

export interface MatrixOptions extends InterleavedOptions {
  readonly valueBytes: readonly number[];
  readonly keys: readonly number[];
}

/** A row and its position in the matrix. */
export interface MatrixResult extends LoadRowResult {
  readonly valueBytes: number;
  readonly keys: number;
}

const levels = {
  ONE: ConsistencyLevel.CONSISTENCY_LEVEL_ONE,
  QUORUM: ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM,
  ALL: ConsistencyLevel.CONSISTENCY_LEVEL_ALL,
} as const;
const durabilities = {
  SYNC_QUORUM: Durability.DURABILITY_SYNC_QUORUM,
  BUFFERED: Durability.DURABILITY_BUFFERED,
} as const;
const connections = 12;
const unaryInFlight = 4;
const streams = 3;
/** The limit on the total data per value size. With more data, large values would only measure the disk. */
const sizedBytesMax = 100 * 1024 * 1024;
const sizedKeysMax = 10_000;

/** The default value sizes. */
export const usualValueBytes: readonly number[] = [100, 1024, 10 * 1024, 100 * 1024];

export function keysOfSize(valueBytes: number): number {
  return Math.min(sizedKeysMax, Math.floor(sizedBytesMax / valueBytes));
}

/** The limit on the total bytes in flight. */
const inFlightBytesMax = 4 * 1024 * 1024;

/** Returns exit code 1 if an operation failed. */
export async function runMatrix(session: Session, options: MatrixOptions): Promise<number> {
  const results: MatrixResult[] = [];
  for (const valueBytes of options.valueBytes) {
    const keys = keysOfSize(valueBytes);
    results.push(...(await measured(session, sizeRows(valueBytes, keys), options)));
  }
  for (const keys of [...options.keys].sort((a, b) => a - b)) {
    results.push(...(await measured(session, keyRows(keys), options)));
  }
  return conclude(session, 'matrix', 'Kindred', { options, rows: results });
}

async function measured(
  session: Session,
  rows: readonly LoadRow[],
  options: InterleavedOptions,
): Promise<MatrixResult[]> {
  const results = await interleaved(session, rows, options);
  return results.map((result, index) => {
    const { valueBytes, keys } = (rows[index] as LoadRow).spec;
    return { ...result, valueBytes, keys };
  });
}

function sizeRows(valueBytes: number, keys: number): LoadRow[] {
  const named = Object.entries(levels);
  return [
    ...Object.entries(durabilities).flatMap(([durabilityName, durability]) =>
      named.map(([levelName, writeLevel]) =>
        row(`put ${levelName} ${durabilityName} ${sizeText(valueBytes)}`, 'update', false, {
          valueBytes,
          keys,
          writeLevel,
          durability,
        }),
      ),
    ),
    ...named.map(([levelName, readLevel]) =>
      row(`get ${levelName} ${sizeText(valueBytes)}`, 'read', false, { valueBytes, keys, readLevel }),
    ),
    row(`pipelined put QUORUM SYNC_QUORUM ${sizeText(valueBytes)}`, 'update', true, { valueBytes, keys }),
    row(`pipelined get QUORUM ${sizeText(valueBytes)}`, 'read', true, { valueBytes, keys }),
  ];
}

function keyRows(keys: number): LoadRow[] {
  const count = `${keys.toLocaleString('en')} keys`;
  return [
    row(`put QUORUM, ${count}`, 'update', false, { keys }),
    row(`get QUORUM, ${count}`, 'read', false, { keys }),
    row(`pipelined put QUORUM, ${count}`, 'update', true, { keys }),
    row(`pipelined get QUORUM, ${count}`, 'read', true, { keys }),
  ];
}

function row(
  name: string,
  kind: 'read' | 'update',
  pipelined: boolean,
  spec: Partial<LoadRow['spec']>,
): LoadRow {
  const valueBytes = spec.valueBytes ?? plainLoad.valueBytes;
  const inFlight = Math.max(4, Math.min(256, Math.floor(inFlightBytesMax / streams / valueBytes)));
  return {
    system: 'kindred',
    name,
    spec: {
      ...plainLoad,
      target: pipelined ? 'kindred-pipeline' : 'kindred',
      connections: pipelined ? streams : connections,
      arrivals: { kind: 'closed', inFlight: pipelined ? inFlight : unaryInFlight },
      mix: { shares: { [kind]: 1 }, distribution: 'uniform' },
      ...spec,
    },
  };
}

/** Formats a size, as in `100 B` or `10 KiB`. */
export function sizeText(bytes: number): string {
  return bytes >= 1024 && bytes % 1024 === 0 ? `${bytes / 1024} KiB` : `${bytes} B`;
}
