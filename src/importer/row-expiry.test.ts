/** Tests that an import never guesses a lifetime, and that its advice works as printed. */

import { expect, test } from 'vitest';
import { runCommandLine } from '../../test/support/fakes/scripted-node.ts';
import { type Options, read } from '../../test/support/import-preview.ts';
import { endLine, headerLine, noRecords, withRecord } from '../backup/record-lines.ts';

const hourMs = 3_600_000;
const dayMs = 24 * hourMs;
const noonMs = Date.UTC(2030, 0, 31, 12);

const warningsOf = async (content: string, options?: Options): Promise<string[]> =>
  (await read(content, options)).notes.filter((note) => note.startsWith('warning'));

/** A dry run connects to no node. */
const dryRun = (input: string, ...args: string[]): ReturnType<typeof runCommandLine> =>
  runCommandLine('127.0.0.1:1', ['import', '--dry-run', ...args], { input });

/** Returns the options at the end of a message, as a shell would split them. */
function advised(message: string | undefined): string[] {
  const [, options = ''] = / use (--.*)$/.exec(message ?? '') ?? [];
  return (options.match(/'[^']*'|\S+/g) ?? []).map((word) => word.replaceAll("'", ''));
}

test.each([
  ['ttl_days', '3', 3 * dayMs],
  ['ttl_days', '36500', 36_500 * dayMs],
  ['ttlMinutes', '90', 1.5 * hourMs],
  ['TTL (hours)', '1.5', 1.5 * hourMs],
  ['TTL day(s)', '1', dayMs],
  ['TTLHOURS', '2', 2 * hourMs],
  ['expires_in_weeks', '2', 14 * dayMs],
  ['days_until_expiry', '2', 2 * dayMs],
  ['ttl_min', '60', hourMs],
  ['TTLMillis', '1500', 1500],
  ['ttl_us', '1500000', 1500],
  ['ttl_ns', '3600000000000', hourMs],
  ['pttl', '1500', 1500],
  ['min_ttl', '60', 60_000],
  ['ttl_seconds', '60', 60_000],
])('the advice for %s = %s gives the right lifetime, without a warning', async (name, cell, ms) => {
  const input = `id,${name}\na,${cell}\n`;
  const [warning] = await warningsOf(input);
  const result = await dryRun(input, '--json', ...advised(warning));
  expect(result.json()).toMatchObject({
    shortestLifetimeMs: ms,
    longestLifetimeMs: ms,
    notes: [expect.not.stringContaining('warning')],
  });
});

test.each<[string, string, Options, object, string]>([
  ['ttl_days', '3', { ttlField: 'ttl_days' }, { ttlMs: 3000 }, '--ttl-field ttl_days --expiry-format days'],
  ['ttl_days', '3', { ttlField: 'ttl_days', expiryFormat: 'seconds' }, { ttlMs: 3000 }, 'suggests days'],
  [
    'ttl_ms',
    '3',
    { ttlField: 'ttl_ms', expiryFormat: 'hours' },
    { ttlMs: 3 * hourMs },
    'format milliseconds',
  ],
  ['ttl_days', '86400', { ttlField: 'ttl_days' }, { ttlMs: dayMs }, 'Check the lifetimes'],
  ['TTLMillis', '3', { ttlField: 'ttlmillis' }, { ttlMs: 3000 }, '--expiry-format milliseconds'],
  ['ttl_months', '3', { ttlField: 'ttl_months' }, { ttlMs: 3000 }, 'convert the numbers to days'],
  ['pttl', '1896091200', { ttlField: 'pttl' }, { ttlMs: 1_896_091_200 }, 'use --expiry-field pttl'],
  ['n', '20300131', { ttlField: 'n' }, { ttlMs: 20_300_131_000 }, 'may be a date'],
  ['expires_at', '47514', { ttlField: 'expires_at' }, { ttlMs: 47_514_000 }, 'may be a date'],
  ['n', '86.400', { ttlField: 'n' }, { ttlMs: 86_400 }, 'thousands'],
  ['n', '0', { ttlField: 'n' }, { ttlMs: undefined }, 'Redis'],
  ['ttl_ms', '2592000000', { expiryField: 'ttl_ms' }, { expiresMs: 2_592_000_000_000 }, '--ttl-field ttl_ms'],
  ['n', '640316880000000000', { expiryField: 'n' }, { expiresMs: undefined }, '.NET ticks'],
  ['n', '135405648000000000', { expiryField: 'n' }, { expiresMs: undefined }, 'Windows file time'],
  ['n', '2573-01-31T12:00Z', { expiryField: 'n' }, { expiresMs: undefined }, '100 years'],
  ['n', '1.23457E+11', { keyTemplate: '{n:13}' }, { key: Buffer.from('0123457000000') }, 'rounded'],
])('%s = %s with %j is read as documented, with one warning', async (name, cell, options, entry, text) => {
  const input = `id,${name}\na,${cell}\nb,${cell}\n`;
  expect((await read(input, options)).written[0]).toMatchObject(entry);
  expect(await warningsOf(input, options)).toEqual([expect.stringContaining(text)]);
});

test('a TTL with an explicit unit may have an exponent', async () => {
  const { written } = await read('id,n\na,1.44E+03', { ttlField: 'n', expiryFormat: 'minutes' });
  expect(written).toMatchObject([{ ttlMs: dayMs }]);
});

test('a rounded time in JSON gets a warning', async () => {
  expect(await warningsOf('[{"id":1,"n":1.89609E+09}]', { expiryField: 'n' })).toEqual([
    expect.stringContaining('rounded'),
  ]);
});

test.each<[string, Options]>([
  ['id,ttl\na,20300131', { ttlField: 'ttl', expiryFormat: 'seconds' }],
  ['id,ttl_months\na,90', { ttlField: 'ttl_months', expiryFormat: 'days' }],
  ['id,pttl\na,1814400000\nb,1814399123', { ttlField: 'pttl' }],
  ['id,ttl\na,-1\nb,\nc,1.5', { ttlField: 'ttl' }],
  ['id,ttl_seconds\na,1896091200', { expiryField: 'ttl_seconds' }],
  ['id,expires_at_ms\na,1896091200000', { expiryField: 'expires_at_ms' }],
  [
    'id,n\na,0\nb,9999-12-31\nc,0001-01-01\nd,9223372036854775807\ne,0000-00-00 00:00:00\nf,1970-01-01',
    { expiryField: 'n' },
  ],
])('%j with %j gets no warning', async (content, options) => {
  expect(await read(content, options)).toMatchObject({ bad: [], notes: [expect.any(String)] });
});

test.each(['expiry\na,20300131', 'expires_at\na,47514', 'expires\na,640316880000000000'])(
  'the date in %j is not recommended as a TTL',
  async (column) => {
    expect(await warningsOf(`id,${column}`)).toEqual([expect.stringContaining('write it like')]);
  },
);

test.each<[string, Options['expiryFormat'], number]>([
  ['31/01/2030 12:00', 'day-first', noonMs],
  ['31.1.2030, 13:00:00+01', 'day-first', noonMs],
  ['01/02/2030', 'day-first', Date.UTC(2030, 1, 1)],
  ['01/02/2030', 'month-first', Date.UTC(2030, 0, 2)],
  ['1/31/2030 12:00:00 PM', 'month-first', noonMs],
  ['1/31/2030 12:00 AM', 'month-first', noonMs - 12 * hourMs],
  ['1/31/2030 5:00 pm', 'month-first', noonMs + 5 * hourMs],
  ['2030-01-31T12:00Z', 'day-first', noonMs],
  ['2030-01-31 13:00:00 +0100 CET', undefined, noonMs],
])('%s with the format %s', async (cell, expiryFormat, expiresMs) => {
  const options = { expiryField: 'n', ...(expiryFormat && { expiryFormat }) };
  expect((await read(`id,n\na,"${cell}"`, options)).written).toMatchObject([{ expiresMs }]);
});

test.each<[string, Options, string]>([
  ['31/01/2030', { expiryField: 'n' }, 'use --expiry-field n --expiry-format day-first'],
  ['01/02/2030', { expiryField: 'n' }, 'day-first or --expiry-format month-first'],
  ['01/31/2030', { expiryField: 'n', expiryFormat: 'day-first' }, '--expiry-format month-first'],
  ['31/01/30', { expiryField: 'n', expiryFormat: 'day-first' }, 'two-digit year'],
  ['2030-01-31 13:00 AM', { expiryField: 'n' }, "doesn't exist"],
  ['1896091200', { ttlField: 'n', expiryFormat: 'seconds' }, 'use --expiry-field n'],
  ['40000', { ttlField: 'n', expiryFormat: 'days' }, 'too large for a TTL in days'],
])('the cell %s is a bad row with %j', async (cell, options, cause) => {
  expect((await read(`id,n\na,${cell}`, options)).bad).toEqual([expect.stringContaining(cause)]);
});

test.each(['2030-02-30', '30/02/2030', 'soon'])(
  'the advice for the time %s repeats no option',
  async (cell) => {
    const { bad } = await read(`id,n\na,${cell}`, { expiryField: 'n', expiryFormat: 'day-first' });
    expect(bad).toEqual([expect.stringMatching(/^(?!.*--).*Write a valid time/)]);
  },
);

test.each<[string, string, Options['expiryFormat'], RegExp]>([
  [
    'n',
    '40000',
    'days',
    /at most 100 years\)\. If it has another unit, .*--expiry-format\. .*leave it empty$/,
  ],
  [
    'n',
    '2592000000',
    undefined,
    /at most about 31 years\)\. .*use --expiry-field n\. If it has another unit/,
  ],
  [
    'ttl_ns',
    '3600000000000',
    undefined,
    /use --ttl-field ttl_ns --expiry-format nanoseconds\. For no expiry/,
  ],
])(
  '%s = %s is too large in the format %s, and gets the limit and the remedies',
  async (name, cell, expiryFormat, text) => {
    const { bad } = await read(`id,${name}\na,${cell}`, {
      ttlField: name,
      ...(expiryFormat && { expiryFormat }),
    });
    expect(bad).toEqual([expect.stringMatching(text)]);
  },
);

test.each([
  ['--expiry-format days', '--ttl-field'],
  ['--expiry-field n --expiry-format days', '--ttl-field'],
  ['--ttl-field n --expiry-format day-first', '--expiry-field'],
])('%s is rejected', async (args, needed) => {
  expect(await dryRun('id,n\na,3', ...args.split(' '))).toMatchObject({
    code: 2,
    err: expect.stringContaining(`needs ${needed}`),
  });
});

test.each([
  [[], 'shortest 1m, longest 1h; 1 row never expires, unless the bucket has a default TTL'],
  [['--ttl', '2d'], 'shortest 1m, longest 2d; 0 rows never expire'],
  [['--skip', '2'], 'shortest 1h, longest 1h; 0 rows never expire'],
])('a dry run with %j ends with the lifetimes', async (args, text) => {
  const { err } = await dryRun('id,ttl\na,60\nb,\nc,3600\nd,soon\n', '--ttl-field', 'ttl', ...args);
  expect(err.trimEnd().split('\n').at(-1)).toBe(`lifetimes: ${text}`);
});

test('a full record lives as long as its last sibling, and a deleted key is not counted', async () => {
  const value = (inMs?: number): object => ({
    value: { data: 'AA==' },
    ...(inMs && { expireTime: new Date(Date.now() + inMs).toISOString() }),
  });
  const lines = [
    [value()],
    [value(), value(hourMs)],
    [value(hourMs), { deleted: {} }],
    [value(hourMs), value(dayMs)],
    [value(-hourMs)],
    [{ deleted: {} }],
  ].map((versions) =>
    JSON.stringify({ key: { key: 'AA==' }, versions: versions.map((version) => ({ version })) }),
  );
  const header = headerLine({ format: 1, cluster: 'c', bucket: 'b', begun: '' });
  const input = [header, ...lines, endLine(lines.reduce(withRecord, noRecords))].join('\n');
  expect((await dryRun(input, '--json')).json()).toMatchObject({
    shortestLifetimeMs: expect.closeTo(hourMs, -6),
    longestLifetimeMs: expect.closeTo(dayMs, -6),
    neverExpire: 2,
    alreadyExpired: 1,
  });
  expect((await dryRun(input)).err).toMatch(/1 already expired; 2 records never expire\n$/);
});
