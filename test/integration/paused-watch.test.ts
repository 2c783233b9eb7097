// @module-tag gate

import { once } from 'node:events';
import type { CallContext } from 'nice-grpc';
import { expect, onTestFinished, test } from 'vitest';
import { Client } from '../../clients/typescript/src/index.ts';
import { GetResponse_State } from '../../src/gen/kindred/v1/kv.ts';
import { ProbeServiceDefinition } from '../../src/gen/kindred/v1/topology.ts';
import { WatchServiceDefinition } from '../../src/gen/kindred/v1/watch.ts';
import { stopClock } from '../support/fakes/process-clock.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';
import { ScriptedServer } from '../support/grpc/scripted-server.ts';

const patiently = { timeout: 20_000 };
const deletion = { state: { state: GetResponse_State.STATE_ABSENT } };

async function watchWithClient(endpoints: string[]): Promise<void> {
  using client = new Client(endpoints, { timeoutMs: 60_000 });
  for await (const { kind } of client.watch('b', { key: 'k' })) if (kind === 'change') return;
}

async function watchWithCommand(endpoints: string[]): Promise<void> {
  expect(await runCommandLine(endpoints.join(), ['watch', 'k', '--count', '1'])).toMatchObject({ code: 0 });
}

test.each([
  ['the client', watchWithClient],
  ['the command', watchWithCommand],
])('%s moves a watch only after three seconds of silence', async (_, watch) => {
  const clock = stopClock();
  /** The nodes that the watch has called. The first one then stops responding to probes. */
  const watched: number[] = [];
  const probes = { ignored: 0, answered: 0 };
  const start = async (node: number): Promise<string> => {
    const server = new ScriptedServer([WatchServiceDefinition, ProbeServiceDefinition], {
      async probe(_request: unknown, { signal }: CallContext) {
        const isPaused = watched[0] === node;
        probes[isPaused ? 'ignored' : 'answered']++;
        if (isPaused) await once(signal, 'abort');
        return {};
      },
      async *watch(_request: unknown, { signal }: CallContext) {
        yield watched.push(node) === 1 ? { synced: true } : { changes: [deletion] };
        await once(signal, 'abort');
      },
    });
    await server.listen();
    onTestFinished(() => server.close());
    return server.address;
  };
  const ended = watch([await start(1), await start(2)]);
  await expect.poll(() => watched.length, patiently).toBe(1);
  clock.advance(250);
  await expect.poll(() => probes.ignored, patiently).toBeGreaterThan(0);

  // The other node is probed on every tick, and two ticks eject a silent node.
  clock.advance(2_000);
  probes.answered = 0;
  await expect.poll(() => probes.answered >= 5 || watched.length > 1, patiently).toBe(true);
  expect(watched).toHaveLength(1);

  clock.advance(1_100);
  await ended;
  expect(watched.toSorted()).toEqual([1, 2]);
});
