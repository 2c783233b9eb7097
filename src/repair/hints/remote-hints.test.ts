import { expect, test } from 'vitest';
import { startReplay, Target } from '../../../test/support/services/hint-replaying.ts';
import { a, b, openStore } from '../../../test/support/services/hinting-node.ts';

test.each([
  { remote: [], roundTripsMs: [80], flights: [2, 2, 2, 2, 2] },
  { remote: [a], roundTripsMs: [80], flights: [2, 4, 8, 10, 10] },
  { remote: [a], roundTripsMs: [80, 80, 200], flights: [2, 4, 8, 2, 2] },
  { remote: [a], roundTripsMs: [2_000], flights: [2, 1, 1, 1, 1] },
  // The keys have moved from a to b, so these round trips don't measure the link to a. Half of each flight is b's own hints.
  { remote: [a], replicas: [b], roundTripsMs: [80], flights: [4, 4, 4, 4, 4] },
])('replays $flights hints in round trips of $roundTripsMs ms (remote: $remote)', async (row) => {
  const store = await openStore();
  for (let at = 0; at < 40; at++) await store.write(`k${at}`, 'v');
  const targets = { a: new Target(), b: new Target() };
  const [receiver, absent] = row.replicas ? [targets.b, targets.a] : [targets.a, targets.b];
  absent.up = false;
  const waiting: (() => void)[] = [];
  receiver.before = () => new Promise((resolve) => waiting.push(resolve));
  const { remote, replicas = [a, b] } = row;
  startReplay(store, targets, { remote, replicas, inFlightMax: 2, remoteInFlightMax: 10 });
  store.time.advance(500);
  const flights: number[] = [];
  while (flights.length < row.flights.length) {
    for (let turn = 0; turn < 50; turn++) await new Promise((resolve) => setImmediate(resolve));
    flights.push(waiting.length);
    store.time.advance(row.roundTripsMs[flights.length - 1] ?? row.roundTripsMs.at(-1) ?? 0);
    for (const resolve of waiting.splice(0)) resolve();
  }
  expect(flights).toEqual(row.flights);
});
