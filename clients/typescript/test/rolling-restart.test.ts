/** A node stays ejected after its restart until eight probes in a row are on time. On a busy machine, the next node drains before that. */

import { Status } from 'nice-grpc';
import { expect, onTestFinished, test, vi } from 'vitest';
import { reject } from '../../../test/support/grpc/scripted-server.ts';
import { Attempts } from '../src/attempts.ts';
import { Endpoints } from '../src/endpoints.ts';
import { ErrorReason, WriteOutcome } from '../src/gen/kindred/v1/types.ts';
import { type Behavior, stored } from './support/fake-node.ts';
import { node, unreachable } from './support/fixtures.ts';

const behaviors = {
  draining: {
    put: (_, context) =>
      reject(context, Status.UNAVAILABLE, 'the node is shutting down', {
        reason: ErrorReason.ERROR_REASON_NODE_DRAINING,
        writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
        safeToRetry: true,
      }),
  },
  restarted: { put: stored },
  healthy: { put: stored },
} satisfies Record<string, Behavior>;

test.for([
  { listed: ['draining', 'restarted', 'restarted'], discovered: [] },
  { listed: ['draining', 'restarted'], discovered: ['draining', 'draining', 'draining', 'draining'] },
  { listed: ['restarted'], discovered: ['draining', 'draining', 'draining', 'draining'] },
  { listed: ['stopped'], discovered: ['draining', 'draining', 'healthy'] },
] as const)(
  'a put succeeds with the endpoints $listed and the shards $discovered',
  async ({ listed, discovered }) => {
    const states = [...listed, ...discovered];
    const addresses = await Promise.all(
      states.map(async (state) =>
        state === 'stopped' ? unreachable : (await node(behaviors[state])).address,
      ),
    );
    const endpoints = new Endpoints(addresses.slice(0, listed.length), undefined);
    onTestFinished(() => endpoints.close());
    const all = addresses.map((address) => endpoints.at(address));
    // Without a monitor, no probe changes the health that this test sets.
    vi.spyOn(endpoints, 'monitor', 'get').mockReturnValue(undefined);
    for (const [index, endpoint] of all.entries()) {
      if (states[index] === 'restarted') Object.assign(endpoint.health, { isEjected: true, isBusy: true });
      if (states[index] === 'stopped') continue;
      endpoint.connect();
      await expect.poll(() => endpoint.isConnected, { timeout: 60_000 }).toBe(true);
    }
    const attempts = new Attempts(endpoints, { timeoutMs: 120_000, attempts: 4, metadata: () => ({}) });
    const written = await attempts.run(
      { isWrite: true, send: ({ keyValue }, call) => keyValue.put({}, call) },
      {},
    );
    expect(written.versionsHeld).toBe(1);
  },
);
