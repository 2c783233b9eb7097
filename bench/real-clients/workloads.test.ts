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
  failures: 0,
  firstError: '',
};

test.each<[Language, string, Partial<Figures>, string[]]>([
  ['go', 'put x64', { perSecond: 1_500, nodeMiB: 300 }, []],
  ['go', 'put x64', { perSecond: 1_499 }, ['rate >= 1.5x']],
  ['go', 'put x64', { perSecond: 2_000, failures: 1 }, ['rate >= 1.5x', '300 MiB']],
  ['go', 'get zipfian x64', { perSecond: 2_999 }, ['rate >= 3x']],
  ['go', 'put after start', { perSecond: 999 }, ['rate >= 1x']],
  ['go', 'put x512', { nodeMiB: 301 }, ['300 MiB']],
  ['go', 'get 1000/s', { p50Ms: 2.1 }, ['p50 <= 1x']],
  ['go', 'put 1000/s', { p99Ms: 11, serverMicros: 701 }, ['p99 <= 1x', 'CPU <= 0.7x']],
  ['python', 'get x64', { perSecond: 1_001 }, []],
  ['typescript', 'put x64', {}, ['rate > 1x']],
])('%s, %s with %j misses %j', (client, name, own, missed) => {
  const all = verdicts(chosenRows([client], [name])[0] as Row, { ...etcd, ...own }, etcd);
  expect(all).not.toEqual([]);
  expect(all.filter(({ isMet }) => !isMet).map(({ target }) => target)).toEqual(missed);
});

test('one round over the memory target misses it', () => {
  const row = chosenRows(['go'], ['put x512'])[0] as Row;
  const own = medianFigures([etcd, { ...etcd, nodeMiB: 301 }, etcd]);
  expect(verdicts(row, own, etcd)).toEqual([{ target: '300 MiB', isMet: false }]);
});

test('checks only the memory target without etcd', () => {
  const row = chosenRows(['go'], ['put x64'])[0] as Row;
  expect(verdicts(row, etcd, undefined)).toEqual([{ target: '300 MiB', isMet: true }]);
});

test('only the Go client runs at a fixed rate', () => {
  const rows = chosenRows(['go', 'python'], ['get 1000/s', 'put x512']);
  expect(rows.map(({ client, workload }) => `${client} ${workload.name}`)).toEqual([
    'go get 1000/s',
    'go put x512',
    'python put x512',
  ]);
});
