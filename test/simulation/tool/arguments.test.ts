import { expect, test } from 'vitest';
import { readArguments } from './arguments.ts';

const read = (line: string): ReturnType<typeof readArguments> =>
  readArguments(line.split(' ').filter((word) => word !== ''));

test('defaults to 100 new seeds in two processes', () => {
  expect(read('')).toEqual({
    kind: 'campaign',
    first: undefined,
    seeds: 100,
    jobs: 2,
    broken: undefined,
    profile: undefined,
    output: 'text',
    failuresMax: 20,
  });
  expect(read('--seeds 1000 --jobs 1 --first 7 --minutes 5 --hashes')).toMatchObject({
    seeds: 1000,
    minutesMax: 5,
    jobs: 1,
    first: 7,
    output: 'hashes',
  });
});

test('parses the flags to trace, chart, shrink and save a seed', () => {
  expect(
    read('--seed 42 --trace --only client,fault --key default/k1 --node n2 --from-ms 0 --to-ms 9'),
  ).toMatchObject({
    kind: 'single',
    source: { kind: 'seed', seed: 42 },
    trace: { only: ['client', 'fault'], key: 'default/k1', node: 'n2', fromMs: 0, toMs: 9 },
  });
  expect(read('--seed 42 --shrink --keep a-bug --bug x')).toMatchObject({
    shrinkTo: 'kindred-seed-42.json',
    keep: { name: 'a-bug', bug: 'x' },
    trace: undefined,
  });
  expect(read('--plan a.json --chart b.html --from-ms 100')).toMatchObject({
    source: { kind: 'file', path: 'a.json' },
    chart: 'b.html',
    filter: { fromMs: 100 },
  });
});

test.each([
  ['--seeds many', '--seeds: expected an integer from 1; found many'],
  ['--seeds 0', '--seeds: expected an integer from 1; found 0'],
  ['--jobs 1000', '--jobs: expected an integer from 1 to 64; found 1000'],
  ['--trace', '--trace requires a single run: add --seed NUMBER or --plan FILE'],
  ['--seed 1 --seeds 10', '--seeds cannot be used with --seed or --plan'],
  ['--seed 1 --plan x', '--seed cannot be used with --plan, because a plan includes its seed'],
  ['--seed 1 --key default/k', '--key filters the trace: add --trace'],
  ['--seed 1 --trace --key k', '--key: expected a bucket and a key, like default/k1; found k'],
  [
    '--seed 1 --trace --only net',
    '--only: net is not one of fault, process, client, frame, stream, disk, log, check',
  ],
  ['--seed 1 --from-ms 5', '--from-ms and --to-ms require --trace or --chart FILE'],
  ['--seed 1 --trace --from-ms 5 --to-ms 5', '--to-ms must be after --from-ms; found 5 to 5'],
  ['--seed 1 --out x', '--out requires --shrink'],
  ['--seed 1 --keep x', '--keep NAME and --bug TEXT must be used together'],
  ['--seed 1 --keep A --bug x', '--keep: expected a name like late-write-taken-for-lost; found A'],
  [
    '--profile nothing',
    '--profile: expected one of mixed, deletes, crash, pause, partition, wiped-disk, restored-disk, skew, slow-peers, long-absence, quiet, upgrade, updates, linearizable, watches, scans, exports, range-deletes, locks, restores, everything, grow, shrink, replace, churn, copies, addresses, clock-steps, slow-nodes, stubs, history, transactions, backups, regions, combinations, machines, users, user-clocks, foundings; found nothing',
  ],
  ['--plan x.json --profile crash', '--profile cannot be used with --plan'],
  [
    '--seed 1 --keep x --bug y --broken z',
    '--keep cannot be used with --broken, because it saves only real failures',
  ],
  ['--seed 1 --seed 2', '--seed was given twice'],
  ['--seed -5', '--seed: expected an integer from 1; found -5'],
  ['--seed 1 --chart=', '--chart: expected a file name'],
  ['--seed 1 --json --hashes', '--json cannot be used with --hashes'],
  ['--seed 1 --json --trace', '--json cannot be used with --trace or --shrink'],
])('rejects %s with a helpful message', (line, problem) => {
  expect(read(line)).toEqual({ kind: 'wrong', problem });
});

test('rejects blank values but allows spaces between kinds', () => {
  expect(readArguments(['--seed', '1', '--keep', 'x', '--bug', ' '])).toMatchObject({
    problem: '--bug: expected a one-sentence description of the bug',
  });
  expect(readArguments(['--seed', '1', '--trace', '--only', ' , '])).toMatchObject({
    problem: expect.stringMatching(/^--only: expected one or more of .*; found nothing$/),
  });
  expect(readArguments(['--seed', '1', '--trace', '--only', 'client, fault'])).toMatchObject({
    trace: { only: ['client', 'fault'] },
  });
});

test('rejects an unknown flag', () => {
  expect(read('--sed 4')).toMatchObject({ kind: 'wrong', problem: expect.stringContaining("'--sed'") });
});
