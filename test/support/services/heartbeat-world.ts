/** Two nodes that exchange heartbeats over an in-memory network with a manual clock. */

import type { Hello } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { Heartbeat, type HeartbeatDependencies } from '../../../src/membership/liveness/heartbeat.ts';
import { HeartbeatServer } from '../../../src/membership/liveness/heartbeat-server.ts';
import type { HeartbeatSample } from '../../../src/membership/liveness/liveness.ts';
import { StoreWitness } from '../../../src/membership/store-witness.ts';
import { FakeEnv } from '../fakes/fake-env.ts';
import { MemoryNetwork } from '../fakes/memory-network.ts';

export const heartbeatTimes = { intervalMs: 500, backoffMsMin: 100, backoffMsMax: 2_000, silentMsMax: 3_000 };

export const host = '127.0.0.1';

export function helloOf(nodeId: string, change: Partial<Hello> = {}): Hello {
  return {
    protocolVersion: 1,
    clusterId: 'test',
    nodeId,
    replicaId: 1,
    configuration: '{}',
    softwareVersion: '0.9.0',
    generation: 1,
    openedAtMark: 0,
    formerReplicaId: 0,
    formerMark: 0,
    newestProtocolVersion: 0,
    storageFormat: 0,
    newestStorageFormat: 0,
    mapNumber: 0,
    ...change,
  };
}

export interface HeartbeatWorld {
  readonly env: FakeEnv;
  readonly network: MemoryNetwork;
  readonly samples: HeartbeatSample[];
  readonly events: string[];
  ask(port: number, change?: Partial<HeartbeatDependencies>): Heartbeat;
  response(
    port: number,
    aheadMicros?: number,
    hello?: Hello,
    witness?: StoreWitness,
  ): Promise<HeartbeatServer>;
}

export function heartbeatWorld(latencyMs = 3): HeartbeatWorld {
  const env = new FakeEnv();
  const network = new MemoryNetwork({ env }, { latencyMs });
  const samples: HeartbeatSample[] = [];
  const events: string[] = [];
  return {
    env,
    network,
    samples,
    events,
    ask(port, change = {}) {
      const heartbeat = new Heartbeat(
        {
          network,
          env,
          hello: () => helloOf('n1'),
          hybridMicros: () => env.clock.wallMicros(),
          onResponse: (sample) => samples.push(sample),
          onOpen: (peer) => events.push(`open ${peer.nodeId}`),
          onBroken: (reason) => events.push(`broken ${reason}`),
          ...change,
        },
        { peer: 'n2', address: { host, port }, ...heartbeatTimes },
      );
      heartbeat.start();
      return heartbeat;
    },
    async response(port, aheadMicros = 0, hello = helloOf('n2'), witness = new StoreWitness()) {
      const server = new HeartbeatServer({
        env,
        hello: () => hello,
        isMember: (node) => node === 'n1' || node === 'n2',
        hybridMicros: () => env.clock.wallMicros() + aheadMicros,
        witness,
      });
      await network.listen({ host, port }, (_channel, stream) => server.accept(stream));
      return server;
    },
  };
}
