/** Tests that an import never guesses a lifetime, and that its advice works as printed. */

import { expect, test } from 'vitest';
import { runCommandLine } from '../../test/support/fakes/scripted-node.ts';
import { type Options, read } from '../../test/support/import-preview.ts';
import { endLine, headerLine, noRecords, withRecord } from '../backup/record-lines.ts';

const hourMs = 3_600_000;
const dayMs = 24 * hourMs;
const noonMs = Date.UTC(2030, 0, 31, 12);

/** A dry run connects to no node. */
const dryRun = (input: string, ...args: string[]): ReturnType<typeof runCommandLine> =>
  runCommandLine('127.0.0.1:1', ['import', '--dry-run', ...args], { input });

test.each([
  ['ttl_days', '3', 'days', 3 * dayMs],
  ['ttl_days', '36500', 'days', 36_500 * dayMs],
  ['ttl', '60', 'seconds', 60_000],
  ['ttlMinutes', '1.44E+03', 'minutes', dayMs],
  ['TTL (hours)', '1.5', 'hours', 1.5 * hourMs],
  ['TTLHOURS', '2', 'hours', 2 * hourMs],
  ['expires_in_weeks', '2', 'weeks', 14 * dayMs],
  ['ttl_micro_seconds', '1500000', 'microseconds', 1500],
])('%s = %s is rejected until the options name the field and its unit', async (name, cell, unit, ms) => {
  const input = `id,${name}\na,${cell}\n`;
  const err = expect.stringMatching(
    /--ttl-field \S*ttl.* --expiry-format UNIT|--ttl-field expires\S* --expiry-format UNIT/i,
  );
  for (const args of [[], ['--ttl-field', name]])
    expect(await dryRun(input, ...args)).toMatchObject({ code: 2, out: '', err });
  expect((await dryRun(input, '--json', '--ttl-field', name, '--expiry-format', unit)).json()).toMatchObject({
    shortestLifetimeMs: ms,
    notes: [expect.not.stringContaining('warning')],
  });
});

test.each([
  ['ttl_days', 'days'],
  ['ttlMinutes', 'minutes'],
  ['TTL (hours)', 'hours'],
  ['ttl_micro_seconds', 'microseconds'],
])('the name %s suggests %s, and contradicts another unit', async (name, unit) => {
  const input = `id,${name}\na,3\n`;
  expect((await dryRun(input, '--ttl-field', name)).err).toContain(
    `The name suggests --expiry-format ${unit}`,
  );
  expect(await dryRun(input, '--ttl-field', name, '--expiry-format', 'seconds')).toMatchObject({
    code: 2,
    err: expect.stringContaining(`Use --expiry-format ${unit}`),
  });
});

test.each([
  ['pttl', 60],
  ['ttlMillis', 60],
  ['ttl_seconds', 60_000],
  ['TTL (sec)', 60_000],
])('the name %s states its unit', async (ttlField, ttlMs) => {
  expect((await read(`id,${ttlField}\na,60`, { ttlField })).written).toMatchObject([{ ttlMs }]);
});

test.each<[string, Options, string]>([
  ['{"Item":{"id":{"S":"a"}}}\n{"Item":{"id":{"S":"b"},"ttl":{"N":"1896091200"}}}', {}, '--expiry-field ttl'],
  ['[{"key":"a","ttl":-1},{"key":"b","ttl":60}]', {}, '--ttl-field ttl --expiry-format'],
  ['[{"id":1,"ttl":60,"expireat":1896091200.5}]', {}, '--expiry-field expireat'],
  ['id,Expires At\na,01/02/2030', {}, "--expiry-field 'Expires At'"],
  ['id,expires\na,640316880000000000', {}, 'write it like'],
  ['key,value,expireTime\na,1,2030-01-31T12:00:00Z', { wholeRow: true }, '--expiry-field expireTime'],
  ['[{"id":1,"ttl_ms":5}]', { ttlField: 'tll_ms' }, 'use --ttl-field ttl_ms.'],
])('the expiry in %j is dropped only with --ignore-expiry', async (content, options, advice) => {
  await expect(read(content, options)).rejects.toThrow(advice);
  const { written } = await read(content, { ...options, ignoreExpiry: true });
  expect(written.at(-1)).toMatchObject({ expiresMs: undefined, ttlMs: undefined });
});

test('a TTL of 0 needs --zero-ttl', async () => {
  const [input, ttlField] = ['id,pttl\na,0', 'pttl'];
  await expect(read(input, { ttlField })).rejects.toThrow('--zero-ttl expired or --zero-ttl never');
  expect((await read(input, { ttlField, zeroTtl: 'never' })).written).toMatchObject([{ ttlMs: undefined }]);
  expect(await read(input, { ttlField, zeroTtl: 'expired' })).toMatchObject({ written: [], bad: [] });
});

test.each([
  ['2030-01-31 12:00', 'UTC', noonMs],
  ['2030-01-31 06:30', '-05:30', noonMs],
  ['2030-01-31 13:00', 'Europe/Berlin', noonMs],
  ['2030-07-01', 'Europe/Berlin', Date.UTC(2030, 5, 30, 22)],
  ['2030-03-31 03:00', 'Europe/Berlin', Date.UTC(2030, 2, 31, 1)],
  ['2026-12-31 20:00', 'America/New_York', Date.UTC(2027, 0, 1, 1)],
])('%s is read only with a time zone, such as %s', async (cell, timeZone, expiresMs) => {
  const input = `id,n\na,${cell}`;
  await expect(read(input, { expiryField: 'n' })).rejects.toThrow(/line 2: .* --time-zone/);
  expect((await read(input, { expiryField: 'n', timeZone })).written).toMatchObject([{ expiresMs }]);
});

test('a time needs no zone if it means the same in all of them', async () => {
  const never = ['0', '9999-12-31', '0001-01-01', '9223372036854775807', '0000-00-00 00:00:00', '1970-01-01'];
  const rows = [...never, '2026-12-31 12:00'].map((cell, at) => `${at},${cell}`);
  expect(await read(`id,n\n${rows.join('\n')}`, { expiryField: 'n' })).toMatchObject({
    written: never.map(() => ({ expiresMs: undefined })),
    bad: [],
  });
});

test('an expired row is skipped, so that it erases no value', async () => {
  const { code, out, err } = await dryRun('key,value,n\na,1,1700000000\nb,2,\n', '--expiry-field', 'n');
  expect([code, out]).toEqual([0, '"b" = "2"\n']);
  expect(err).toContain('skipped 1 row that had already expired');
});

test('a rounded time in JSON is a bad row', async () => {
  expect((await read('[{"id":1,"n":1.89609E+09}]', { expiryField: 'n' })).bad).toEqual([
    expect.stringContaining('rounded'),
  ]);
});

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
  const options = { expiryField: 'n', timeZone: 'UTC', ...(expiryFormat && { expiryFormat }) };
  expect((await read(`id,n\na,"${cell}"`, options)).written).toMatchObject([{ expiresMs }]);
});

test.each<[string, Options, string]>([
  ['31/01/2030', { expiryField: 'n' }, 'use --expiry-field n --expiry-format day-first'],
  ['01/02/2030', { expiryField: 'n' }, 'day-first or --expiry-format month-first'],
  ['01/31/2030', { expiryField: 'n', expiryFormat: 'day-first' }, '--expiry-format month-first'],
  ['31/01/30', { expiryField: 'n', expiryFormat: 'day-first' }, 'two-digit year'],
  ['2030-01-31 13:00 AM', { expiryField: 'n' }, "doesn't exist"],
  ['1896091200', { ttlField: 'n', expiryFormat: 'seconds' }, 'use --expiry-field n'],
  ['40000', { ttlField: 'n', expiryFormat: 'days' }, 'too large for a TTL in days (at most 100 years)'],
  ['86.400', { ttlField: 'n', expiryFormat: 'seconds' }, 'thousands'],
  ['640316880000000000', { expiryField: 'n' }, '100 years'],
  ['135405648000000000', { expiryField: 'n' }, '100 years'],
  ['2030-10-27 02:30', { expiryField: 'n', timeZone: 'Europe/Berlin' }, 'occurs twice'],
  [
    '2030-03-31 02:30',
    { expiryField: 'n', timeZone: 'Europe/Berlin' },
    "doesn't occur in the time zone Europe/Berlin",
  ],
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

test.each([
  ['--expiry-format days', '--ttl-field'],
  ['--expiry-field n --expiry-format days', '--ttl-field'],
  ['--ttl-field n --expiry-format day-first', '--expiry-field'],
  ['--time-zone UTC', '--expiry-field'],
  ['--zero-ttl never', '--ttl-field'],
])('%s is rejected', async (args, needed) => {
  expect(await dryRun('id,n\na,3', ...args.split(' '))).toMatchObject({
    code: 2,
    err: expect.stringContaining(`needs ${needed}`),
  });
});

test.each(['BST', 'Europe/Atlantis', '+25:00'])('the time zone %s is rejected', async (zone) => {
  expect(await dryRun('id,n\na,3', '--expiry-field', 'n', '--time-zone', zone)).toMatchObject({
    code: 2,
    err: expect.stringContaining('a name such as Europe/Berlin'),
  });
});

test.each([
  [[], 'shortest 1m, longest 1h; 1 row never expires, unless the bucket has a default TTL'],
  [['--ttl', '2d'], 'shortest 1m, longest 2d; 0 rows never expire'],
  [['--skip', '2'], 'shortest 1h, longest 1h; 0 rows never expire'],
])('a dry run with %j ends with the lifetimes', async (args, text) => {
  const { err } = await dryRun('id,ttl_sec\na,60\nb,\nc,3600\nd,soon\n', '--ttl-field', 'ttl_sec', ...args);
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
