// @module-tag gate
/** The peer link and the failure detector notice a killed or paused peer process. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { afterEach, expect, test } from 'vitest';
import { softwareVersion } from '../../src/config/software-version.ts';
import { systemEnv } from '../../src/env/system-env.ts';
import type { Hello } from '../../src/gen/kindred/peer/v1/peer.ts';
import { Heartbeat } from '../../src/membership/liveness/heartbeat.ts';
import type { AccrualLiveness } from '../../src/membership/liveness/liveness.ts';
import type { CallOutcome } from '../../src/peer-link/call-outcome.ts';
import { GrpcNetwork } from '../../src/peer-link/grpc-network.ts';
import { PeerLink } from '../../src/peer-link/peer-link.ts';
import { heartbeatTimes } from '../support/services/heartbeat-world.ts';
import { soleLiveness } from '../support/services/liveness-world.ts';

const closers: (() => void | Promise<void>)[] = [];
afterEach(async () => {
  for (const close of closers.splice(0).reverse()) await close();
});

async function startPeer(): Promise<{ child: ChildProcess; port: number }> {
  const file = new URL('../support/clusters/peer-process.ts', import.meta.url).pathname;
  const child = spawn(process.execPath, [file], { stdio: ['ignore', 'pipe', 'inherit'] });
  closers.push(() => {
    child.kill('SIGKILL');
  });
  const [line] = await once(child.stdout!, 'data');
  return { child, port: Number(String(line)) };
}

function watch(port: number): { link: PeerLink; liveness: AccrualLiveness } {
  const env = systemEnv();
  const network = new GrpcNetwork({ env }, { closeGraceMs: 100 });
  const hello = (): Hello => ({
    protocolVersion: 1,
    clusterId: 'test',
    nodeId: 'n1',
    replicaId: 1,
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
  const address = { host: '127.0.0.1', port };
  const liveness = soleLiveness(env, ['n2']);
  const link = new PeerLink({ network, env, hello, mapVersion: () => 1 }, { peer: 'n2', address });
  link.onStateChange((state) => {
    if (state.kind === 'connected') liveness.channelOpened('n2', 'data');
    else liveness.channelBroken('n2', 'data', state.message);
  });
  const heartbeat = new Heartbeat(
    {
      network,
      env,
      hello,
      hybridMicros: () => env.clock.wallMicros(),
      onResponse: (sample) => liveness.heartbeatResponded('n2', sample),
      onOpen: () => liveness.channelOpened('n2', 'control'),
      onBroken: (reason) => liveness.channelBroken('n2', 'control', reason),
    },
    { peer: 'n2', address, ...heartbeatTimes },
  );
  liveness.start();
  link.start();
  heartbeat.start();
  closers.push(() => network.close());
  closers.push(() => {
    liveness.close();
    heartbeat.close();
    link.close();
  });
  return { link, liveness };
}

test('detects kill -9 from broken connections before heartbeats time out, and reports in-flight calls as lost', async () => {
  const { child, port } = await startPeer();
  const { link, liveness } = watch(port);
  await expect.poll(() => link.connected && liveness.state('n2') === 'up').toBe(true);
  const outcomes: CallOutcome[] = [];
  link.call({ $case: 'read', value: { key: new Uint8Array([1]), digestOnly: false } }, 30_000, (outcome) =>
    outcomes.push(outcome),
  );
  await expect.poll(() => link.counters.callsSent).toBe(1);
  const reasons = new Map<string, string>();
  liveness.onChange(({ to, reason }) => reasons.set(to, reason));
  child.kill('SIGKILL');
  await expect.poll(() => liveness.isUp('n2')).toBe(false);
  await expect.poll(() => liveness.state('n2')).toBe('failed');
  expect([...reasons.keys()]).toEqual(['suspect', 'failed']);
  for (const reason of reasons.values()) expect(reason).toContain('broken');
  await expect.poll(() => outcomes).toEqual([{ kind: 'lost', reason: 'reset' }]);
  expect(liveness.isUp('n2')).toBe(false);
});

test('a paused process becomes suspect, then failed, and is up again after it resumes', async () => {
  const { child, port } = await startPeer();
  const { liveness } = watch(port);
  await expect.poll(() => liveness.state('n2')).toBe('up');
  const seen: string[] = [];
  liveness.onChange(({ to }) => seen.push(to));
  child.kill('SIGSTOP');
  await expect.poll(() => liveness.state('n2')).toBe('failed');
  child.kill('SIGCONT');
  await expect.poll(() => liveness.state('n2')).toBe('up');
  expect(seen).toEqual(['suspect', 'failed', 'up']);
});
