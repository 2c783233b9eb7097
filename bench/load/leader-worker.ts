/**
 * A worker that saves a hop by sending unary calls directly to the leader. For Kindred, that is the key's leader, as with direct
 * routing in the client libraries. For etcd, it is the Raft leader.
 */

import { BinaryReader } from '@bufbuild/protobuf/wire';
import { createChannel, createClient } from 'nice-grpc';
import { PlacementTable } from '../../clients/typescript/src/routing.ts';
import { TopologyServiceDefinition } from '../../src/gen/kindred/v1/topology.ts';
import { frameMessage, prefixBytes } from '../../src/http2/grpc-framing.ts';
import { Http2Connection } from './http2-connection.ts';
import type { LoadJob } from './load-job.ts';
import { keyName } from './request-template.ts';
import { openUnaryWorker } from './unary-worker.ts';
import type { Worker } from './worker.ts';

/** Returns the index of the endpoint that leads a key. */
export type LeaderOf = (key: number) => number;

/** Queries the servers to find the leaders. */
export async function leaderOf(job: LoadJob): Promise<LeaderOf> {
  return job.target === 'etcd' ? await leaderOfEtcd(job) : await leaderOfKindred(job);
}

/** Opens one connection to each endpoint. */
export async function openLeaderWorker(job: LoadJob, leader: LeaderOf): Promise<Worker> {
  const workers = await Promise.all(job.endpoints.map((endpoint) => openUnaryWorker(endpoint, job)));
  return {
    get free() {
      return Math.min(...workers.map(({ free }) => free));
    },
    send: (kind, key, done) => workers[leader(key)]?.send(kind, key, done),
    stopReading() {
      for (const worker of workers) worker.stopReading();
    },
    close() {
      for (const worker of workers) worker.close();
    },
  };
}

/** Assumes that each key's first replica is its leader, which is true unless that node has been down. */
async function leaderOfKindred({ endpoints, bucket = '', valueBytes, keys }: LoadJob): Promise<LeaderOf> {
  const channel = createChannel(endpoints[0] as string);
  const placement = await createClient(TopologyServiceDefinition, channel).getPlacement({ bucket });
  channel.close();
  const table = await PlacementTable.of(placement);
  if (table === undefined) throw new Error('the cluster uses an unknown placement scheme');
  const leaders = Array.from({ length: keys }, (_, key) =>
    endpoints.indexOf(table.addresses(bucket, keyName(valueBytes, key))[0] as string),
  );
  if (leaders.includes(-1)) throw new Error("a node's address does not match any benchmark endpoint");
  return (key) => leaders[key] as number;
}

async function leaderOfEtcd({ endpoints }: LoadJob): Promise<LeaderOf> {
  const members = await Promise.all(endpoints.map(statusOfEtcd));
  const index = members.findIndex(({ member, leader }) => member === leader);
  if (index === -1) throw new Error('etcd has no leader');
  return () => index;
}

// Fields of etcdserverpb.StatusResponse and ResponseHeader, from etcd's rpc.proto.
const statusHeader = 1;
const statusLeader = 4;
const headerMember = 2;

async function statusOfEtcd(endpoint: string): Promise<{ readonly member: string; readonly leader: string }> {
  const connection = await Http2Connection.open(endpoint);
  const response = await new Promise<Buffer>((resolve, reject) => {
    const chunks: Buffer[] = [];
    const fields = [
      [':method', 'POST'],
      [':scheme', 'http'],
      [':path', '/etcdserverpb.Maintenance/Status'],
      [':authority', endpoint],
      ['content-type', 'application/grpc'],
      ['te', 'trailers'],
    ] as const;
    connection.start(fields, frameMessage(new Uint8Array(0)), true, {
      data: (chunk) => chunks.push(chunk),
      end: (failure) =>
        failure === undefined
          ? resolve(Buffer.concat(chunks).subarray(prefixBytes))
          : reject(new Error(failure)),
    });
  });
  connection.close();
  const found = { member: '', leader: '' };
  readFields(response, (field, reader) => {
    if (field === statusLeader) found.leader = String(reader.uint64());
    else if (field !== statusHeader) return false;
    else
      readFields(reader.bytes(), (inner, header) => {
        if (inner !== headerMember) return false;
        found.member = String(header.uint64());
        return true;
      });
    return true;
  });
  return found;
}

/** Calls `take` for each field. It must read the field, or return false to skip it. */
function readFields(bytes: Uint8Array, take: (field: number, reader: BinaryReader) => boolean): void {
  const reader = new BinaryReader(bytes);
  while (reader.pos < reader.len) {
    const [field, type] = reader.tag();
    if (!take(field, reader)) reader.skip(type);
  }
}
