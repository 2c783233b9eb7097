import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { dueForProbe, EndpointHealth, judge } from '../src/ejection-policy.ts';

type Tick = Record<'calls' | 'streams' | 'ejected' | 'unresponsive' | 'probes', string> & {
  times: number;
  successes?: string;
  watches?: string;
  down?: string;
  busy?: string;
  roundTripsMs: Record<string, number>;
};

const cases: { name: string; endpoints: string; ticks: Tick[] }[] = JSON.parse(
  readFileSync(new URL('../../conformance/ejection-policy.json', import.meta.url), 'utf8'),
);

test.each(cases)('$name', ({ endpoints, ticks }) => {
  const all = [...endpoints].map((name) => Object.assign(new EndpointHealth(), { name }));
  const names = (is: (one: EndpointHealth) => boolean): string =>
    all.map((one) => (is(one) ? one.name : '')).join('');
  for (const [count, tick] of ticks.flatMap((one) => Array<Tick>(one.times).fill(one)).entries()) {
    const nowMs = 100 * count;
    for (const one of all) {
      one.hasWaitingCall = tick.calls.includes(one.name);
      one.hasStream = tick.streams.includes(one.name);
      one.hasWatch = tick.watches?.includes(one.name) === true;
    }
    judge(nowMs, all);
    const due = dueForProbe(nowMs, all, false);
    expect({ down: '', ...tick }).toMatchObject({
      ejected: names((one) => one.isEjected),
      unresponsive: names((one) => one.isUnresponsive),
      down: names((one) => one.isDown),
      probes: names((one) => due.includes(one)),
    });
    if (tick.busy !== undefined) expect(names((one) => one.isBusy)).toBe(tick.busy);
    for (const one of due) one.probeSent(nowMs);
    for (const one of all) {
      if (tick.successes?.includes(one.name)) one.progressMs = nowMs;
      const roundTripMs = tick.roundTripsMs[one.name];
      if (roundTripMs !== undefined) one.probeEnded(one.sentMs + roundTripMs, true);
    }
  }
});
