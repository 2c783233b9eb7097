import { expect, test } from 'vitest';
import { isTraceparent, Sampler } from './sampler.ts';

const ids = '4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7';

test.each<[string, boolean]>([
  [`00-${ids}-01`, true],
  [`01-${ids}-01-later`, true],
  [`00-${ids}-01-later`, false],
  [`ff-${ids}-01`, false],
  [`00-${ids.toUpperCase()}-01`, false],
  [`00-${ids}-01,00-${ids}-01`, false],
  [`00-${'0'.repeat(32)}-00f067aa0ba902b7-01`, false],
  [`00-${ids.slice(0, 32)}-${'0'.repeat(16)}-01`, false],
  ['', false],
])('"%s" is a traceparent: %s', (text, isValid) => {
  expect(isTraceparent(text)).toBe(isValid);
});

test.each([0, 0.01, 0.5, 1])(
  'samples the fraction %d of new traces, with one draw for each sample',
  (ratio) => {
    let draws = 0;
    // Multiples of the golden ratio are spread evenly.
    const fraction = (): number => (draws++ * 0.618_033_988_75) % 1;
    const sampler = new Sampler({ fraction }, { followsParent: true, ratio });
    let sampled = 0;
    for (let count = 0; count < 100_000; count++) if (sampler.samples(undefined)) sampled++;
    expect(Math.abs(sampled - ratio * 100_000)).toBeLessThanOrEqual(ratio * 2_000);
    expect(draws).toBeLessThanOrEqual(sampled + 1);
  },
);

test.each<[boolean, number, string, boolean]>([
  [true, 0, '03', true],
  [true, 1, '02', false],
  [false, 0, '01', false],
  [false, 1, '00', true],
  // The random end of the trace ID is 0xce92..., which is at 81% of its range.
  [false, 0.18, '01', false],
  [false, 0.2, '00', true],
])('parent-based %s with ratio %d and flags %s samples: %s', (followsParent, ratio, flags, isSampled) => {
  const sampler = new Sampler({ fraction: () => 0.5 }, { followsParent, ratio });
  expect(sampler.samples(`00-${ids}-${flags}`)).toBe(isSampled);
});
