import { expect, test } from 'vitest';
import type { Language } from './install.ts';
import { type Figures, medianFigures } from './load-program.ts';
import { chosenRows, type Row, verdicts } from './workloads.ts';

const etcd: Figures = {
  perSecond: 1_000,
  p50Ms: 2,
  p99Ms: 10,
  serverMicros: 1_000,
  clientMicros: 100,
  nodeMiB: 200,
  residentMiB: 400,
  failures: 0,
  firstError: '',
};

test.each<[Language, string, Partial<Figures>, string[]]>([
  ['go', 'get x64', { perSecond: 1_800 }, []],
  ['go', 'get x64', { perSecond: 1_799 }, ['rate >= 1.8x']],
  ['go', 'put x64', { perSecond: 1_400, nodeMiB: 3_000 }, []],
  ['go', 'put x64', { perSecond: 1_399 }, ['rate >= 1.4x']],
  ['go', 'put x64', { perSecond: 2_000, failures: 1 }, ['rate >= 1.4x']],
  ['go', 'get zipfian x64', { perSecond: 2_999 }, ['rate >= 3x']],
  ['go', 'put after start', { perSecond: 999 }, ['rate >= 1x']],
  ['go', 'get x512', { perSecond: 1_799 }, ['rate >= 1.8x']],
  ['go', 'put x512', { perSecond: 1_199 }, ['rate >= 1.2x']],
  ['go', 'get 1000/s', { p50Ms: 2.1 }, ['p50 <= 1x']],
  ['go', 'put 1000/s', { p99Ms: 11, serverMicros: 701 }, ['p99 <= 1x', 'CPU <= 0.7x']],
  ['python', 'get x64', { perSecond: 1_001 }, []],
  ['typescript', 'put x64', {}, ['rate > 1x']],
])('%s, %s with %j misses %j', (client, name, own, missed) => {
  const all = verdicts(chosenRows([client], [name])[0] as Row, { ...etcd, ...own }, etcd);
  expect(all).not.toEqual([]);
  expect(all.filter(({ isMet }) => !isMet).map(({ target }) => target)).toEqual(missed);
});

test('reports the peak memory of all rounds, with and without mapped files', () => {
  const rounds = [etcd, { ...etcd, nodeMiB: 301 }, { ...etcd, residentMiB: 500 }];
  expect(medianFigures(rounds)).toMatchObject({ nodeMiB: 301, residentMiB: 500 });
});

test('checks no target without etcd', () => {
  expect(verdicts(chosenRows(['go'], ['put x64'])[0] as Row, etcd, undefined)).toEqual([]);
});

test("the README's list of rows selects the six main workloads", () => {
  const rows = chosenRows(['go'], ['get x64', 'put x64', '1000/s', 'x512']);
  expect(rows.map(({ workload }) => workload.name)).toEqual([
    'get x64',
    'put x64',
    'get 1000/s',
    'put 1000/s',
    'get x512',
    'put x512',
  ]);
});

test('only the Go client runs at a fixed rate', () => {
  const rows = chosenRows(['go', 'python'], ['get 1000/s', 'put x512']);
  expect(rows.map(({ client, workload }) => `${client} ${workload.name}`)).toEqual([
    'go get 1000/s',
    'go put x512',
    'python put x512',
  ]);
});
