/** A process that responds to peers and heartbeats as node n2 until it is killed. It prints its port to stdout. */

import { softwareVersion } from '../../../src/config/software-version.ts';
import { systemEnv } from '../../../src/env/system-env.ts';
import type { Hello } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { HeartbeatServer } from '../../../src/membership/liveness/heartbeat-server.ts';
import { GrpcNetwork } from '../../../src/peer-link/grpc-network.ts';
import { PeerServer } from '../../../src/peer-link/peer-server.ts';

const env = systemEnv();
const hello = (): Hello => ({
  protocolVersion: 1,
  clusterId: 'test',
  nodeId: 'n2',
  replicaId: 2,
  configuration: '{}',
  softwareVersion,
  generation: 1,
  openedAtMark: 0,
  formerReplicaId: 0,
  formerMark: 0,
  newestProtocolVersion: 0,
  storageFormat: 0,
  newestStorageFormat: 0,
  mapNumber: 0,
});
const isMember = (node: string): boolean => node === 'n1';
// Accepts every call and never responds.
const keep = (): Promise<never> => new Promise(() => {});
const data = new PeerServer({
  env,
  handlers: {
    read: keep,
    merge: keep,
    forwarded: keep,
    find: keep,
    keepHint: keep,
    readTree: keep,
    listLeaf: keep,
    endComparison: keep,
  },
  hello,
  isMember,
  layout: { serving: 1, newest: 1, reached: () => new Promise(() => {}) },
});
const control = new HeartbeatServer({ env, hello, isMember, hybridMicros: () => env.clock.wallMicros() });
const listener = await new GrpcNetwork({ env }).listen({ host: '127.0.0.1', port: 0 }, (channel, stream) =>
  channel === 'data' ? data.accept(stream) : control.accept(stream),
);
process.stdout.write(`${listener.port}\n`);
