/**
 * `bench cassandra` compares Kindred with Cassandra and etcd at the same concurrency. etcd runs unary calls and 64-key
 * transactions, which are one log entry each and are counted per key.
 */

import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { conclude, type InterleavedOptions, interleaved, type LoadRow } from '../interleaved.ts';
import type { Session } from '../session.ts';
import { type LoadSpec, plainLoad } from './load.ts';

/** Enough to saturate etcd, so more concurrency only adds queueing. Kindred accepts 1,024 per stream. */
const pipelineInFlight = 512;
const unaryInFlight = 64;
const txnInFlight = 4;

const put: Pick<LoadSpec, 'mix'> = { mix: { shares: { update: 1 }, distribution: 'uniform' } };
const one = ConsistencyLevel.CONSISTENCY_LEVEL_ONE;

function allRows(valueBytes: number): LoadRow[] {
  const row = (
    system: LoadRow['system'],
    name: string,
    target: LoadSpec['target'],
    connections: number,
    inFlight: number,
    spec: Partial<LoadSpec>,
  ): LoadRow => ({
    system,
    name,
    spec: { ...plainLoad, valueBytes, target, connections, arrivals: { kind: 'closed', inFlight }, ...spec },
  });
  return [
    row('kindred', 'pipelined put QUORUM', 'kindred-pipeline', 3, pipelineInFlight, put),
    row('kindred', 'pipelined get QUORUM', 'kindred-pipeline', 3, pipelineInFlight, {}),
    row('kindred', 'pipelined get ONE', 'kindred-pipeline', 3, pipelineInFlight, { readLevel: one }),
    row('kindred', 'unary put QUORUM', 'kindred', 12, unaryInFlight, put),
    row('kindred', 'unary get QUORUM', 'kindred', 12, unaryInFlight, {}),
    row('kindred', 'unary get ONE', 'kindred', 12, unaryInFlight, { readLevel: one }),
    row('etcd', 'put, unary', 'etcd', 12, unaryInFlight, put),
    row('etcd', 'put, Txn of 64, per key', 'etcd-txn', 12, txnInFlight, put),
    row('etcd', 'linearizable get, unary', 'etcd', 12, unaryInFlight, {}),
    row('etcd', 'linearizable get, Txn of 64, per key', 'etcd-txn', 12, txnInFlight, {}),
    row('etcd', 'serializable get, unary', 'etcd', 12, unaryInFlight, { readLevel: one }),
    row('etcd', 'serializable get, Txn of 64, per key', 'etcd-txn', 12, txnInFlight, { readLevel: one }),
    row('cassandra', 'put QUORUM, as Pipeline', 'cassandra', 3, pipelineInFlight, put),
    row('cassandra', 'get QUORUM, as Pipeline', 'cassandra', 3, pipelineInFlight, {}),
    row('cassandra', 'get ONE, as Pipeline', 'cassandra', 3, pipelineInFlight, { readLevel: one }),
    row('cassandra', 'put QUORUM, as unary', 'cassandra', 12, unaryInFlight, put),
    row('cassandra', 'get QUORUM, as unary', 'cassandra', 12, unaryInFlight, {}),
    row('cassandra', 'get ONE, as unary', 'cassandra', 12, unaryInFlight, { readLevel: one }),
  ];
}

export interface CassandraOptions extends InterleavedOptions {
  readonly valueBytes: number;
}

/** Returns exit code 1 if an operation failed. Call `prepareCassandra` first. */
export async function runCassandra(session: Session, options: CassandraOptions): Promise<number> {
  const rows = await interleaved(session, allRows(options.valueBytes), options);
  return conclude(session, 'cassandra', `many in flight, ${options.valueBytes} bytes`, { options, rows });
}
