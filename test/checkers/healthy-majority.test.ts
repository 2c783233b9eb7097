import { expect, test } from 'vitest';
import { firstHealthyPeriod, type Outage, type PlacementPeriod } from './healthy-majority.ts';

const always = { fromMs: 0, untilMs: Number.POSITIVE_INFINITY };
const threeNodes = [{ ...always, replicaSets: [['n1', 'n2', 'n3']] }];

function periodWith(outages: readonly Outage[], placements: readonly PlacementPeriod[] = threeNodes) {
  return firstHealthyPeriod({ outages, placements }, 100, 50);
}

test('the outage of a minority delays nothing', () => {
  expect(periodWith([])).toEqual({ fromMs: 100, untilMs: 150, nodes: ['n1', 'n2', 'n3'], isDegraded: false });
  expect(periodWith([{ node: 'n2', ...always }])).toEqual({
    fromMs: 100,
    untilMs: 150,
    nodes: ['n1', 'n3'],
    isDegraded: true,
  });
});

test('removes whichever end of the broken links leaves a majority', () => {
  const outages = ['n1', 'n2'].map((node) => ({ node, peer: 'n3', ...always }));
  expect(periodWith(outages)?.nodes).toEqual(['n1', 'n2']);
  expect(periodWith([...outages, { node: 'n1', peer: 'n2', ...always }])).toBeUndefined();
});

test('the same nodes must be healthy for the whole period', () => {
  const outages = [
    { node: 'n1', fromMs: 90, untilMs: 110 },
    { node: 'n2', fromMs: 140, untilMs: 300 },
  ];
  expect(periodWith(outages)).toMatchObject({ fromMs: 110, nodes: ['n1', 'n3'] });
});

test('needs a majority of every replica set in every placement that is in use', () => {
  const outages = ['n1', 'n4'].map((node) => ({ node, ...always }));
  const next = { fromMs: 120, untilMs: 200, replicaSets: [['n2', 'n3', 'n4']] };
  expect(periodWith(outages, [...threeNodes, next])?.fromMs).toBe(100);
  const lacking = { ...next, replicaSets: [...next.replicaSets, ['n1', 'n2', 'n4']] };
  expect(periodWith(outages, [...threeNodes, lacking])?.fromMs).toBe(200);
});
