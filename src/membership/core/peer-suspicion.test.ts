import { expect, test } from 'vitest';
import { PeerSuspicion } from './peer-suspicion.ts';

const options = {
  ...{ intervalMs: 500, suspectPhi: 5, failedPhi: 8, acceptablePauseMs: 2_000, deviationMsMin: 100 },
  ...{ samplesMax: 1_000, probeTimeoutMs: 500, suspicionMs: 5_000 },
};
const context = { timeoutFactor: 1, probers: () => ['n2'] };

/** Returns a peer whose channels both broke, which started an indirect probe, and one of which has reconnected. */
function recovering(): PeerSuspicion {
  const peer = new PeerSuspicion(options, 0);
  for (let nowMs = 0; nowMs <= 10_000; nowMs += 500) peer.answered(nowMs, true, 1);
  for (const channel of ['data', 'control'] as const)
    peer.broke(channel, { reason: 'connection reset', rejected: false });
  peer.look(10_100, context);
  expect(peer.look(10_100, context)).toEqual({ kind: 'probe', through: ['n2'] });
  peer.opened('data');
  expect(peer.look(10_200, context)).toEqual({ kind: 'nothing' });
  return peer;
}

test('ignores a probe result for a silence that has ended', () => {
  const peer = recovering();
  peer.probed('n2', false, 10_500, 1);
  expect(peer.state).toBe('suspect');
});

test('starts a new indirect probe for the next silence', () => {
  const peer = recovering();
  let step = peer.look(10_300, context);
  for (let nowMs = 10_400; step.kind === 'nothing' && nowMs < 20_000; nowMs += 100)
    step = peer.look(nowMs, context);
  expect(step.kind).toBe('probe');
});
