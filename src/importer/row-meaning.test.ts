/** Tests that an import keeps the expiry, the order and the decoded values of its rows, or says that it can't. */

import { readFileSync } from 'node:fs';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { partial } from '../../test/support/fakes/partial.ts';
import { type Options, pretty, read } from '../../test/support/import-preview.ts';
import { detectFormat, type Format, type ReadOptions } from './input-format.ts';
import type { Input } from './input-text.ts';
import type { Entry } from './row-mapping.ts';

const warningsOf = async (content: string, options?: Options): Promise<string[]> =>
  (await read(content, options)).notes.filter((note) => note.startsWith('warning'));
const noonMs = Date.UTC(2030, 0, 31, 12);

test.each([
  '1896091200',
  '1896091200000',
  '1896091200000000',
  '1896091200000000000',
  '1.8960912E9',
  '" 1896091200.0 "',
  '"2030-01-31T12:00Z"',
  '"2030-01-31t12:00:00.0000000z"',
  '"2030-01-31 13:00:00+01"',
  '"2030-01-31 06:30:00 -0530"',
  '"2030/1/31 12:00:00 UTC"',
  '"Thu, 31 Jan 2030 12:00:00 GMT"',
  '{"$date":"2030-01-31T12:00:00Z"}',
  '{"$date":{"$numberLong":"1896091200000"}}',
])('--expiry-field reads %s', async (time) => {
  expect(
    await read(`[{"id":1,"value":2},{"id":3,"value":4,"End":${time}}]`, { expiryField: 'end' }),
  ).toMatchObject({
    entries: ['1=2', '3=4'],
    written: [{ expiresMs: undefined }, { expiresMs: noonMs }],
    notes: [expect.not.stringContaining('warning')],
  });
});

test.each<[string, Options, Partial<Entry>]>([
  ['{"a":{"ttl":90.5}}', { format: 'json', ttlField: 'ttl', expiryFormat: 'seconds' }, { ttlMs: 90_500 }],
  ['id,pttl\na,1500', { ttlField: 'pttl' }, { ttlMs: 1500 }],
  ['[{"id":1,"cookie":{"end":1896091200}}]', { expiryField: 'cookie.end' }, { expiresMs: noonMs }],
  ['key,value,expireTime\na,1,1896091200', { expiryField: 'expireTime' }, { expiresMs: noonMs }],
])('the expiry of %j with %j', async (content, options, expiry) => {
  expect((await read(content, options)).written).toMatchObject([expiry]);
});

test.each(['', 'NULL', '0', '-1', '9999-12-31T23:59:59Z', '253402300799'])(
  '%j means no expiry',
  async (time) => {
    expect(await read(`key,value,end\na,1,${time}`, { expiryField: 'end' })).toMatchObject({
      entries: ['a=1'],
      written: [{ expiresMs: undefined }],
    });
  },
);

test.each<[string, Options, string]>([
  ['3600', { expiryField: 'n' }, '--ttl-field n'],
  ['1896091200', { ttlField: 'n', expiryFormat: 'seconds' }, '--expiry-field n'],
  ['soon', { ttlField: 'n', expiryFormat: 'seconds' }, 'not a number of seconds'],
  ['01/02/2030', { expiryField: 'n' }, 'the day or the month'],
  ['2030-02-30T12:00Z', { expiryField: 'n' }, "doesn't exist"],
  ['2030-01-31 12:00 CST', { expiryField: 'n' }, 'not a supported time'],
  ['20300131120000', { expiryField: 'n' }, 'not a supported time'],
  ['1.9E+09', { expiryField: 'n' }, 'not a supported time'],
  ['1234', { keyTemplate: '{n:3}' }, '{n:4}'],
  ['1.25', { keyTemplate: '{n:3.1}' }, '{n:3.2}'],
  ['1 000', { keyTemplate: '{n:9}' }, 'not a number'],
  ['1e999999999', { keyTemplate: '{n:9}' }, 'not a number'],
])('the cell %s is a bad row with %j', async (cell, options, cause) => {
  expect(await read(`id,n\na,${cell}`, options)).toMatchObject({
    entries: [],
    bad: [expect.stringContaining(cause)],
  });
});

test('a misspelled expiry column stops the import', async () => {
  await expect(read('id,ttl\na,5', { ttlField: 'tll', expiryFormat: 'days' })).rejects.toThrow(
    'no field named "tll"',
  );
});

test.each<[string, Options, string]>([
  ['[{"id":1,"n":5}]', { expiryField: 'm' }, 'no row has a field named "m"'],
  ['id,n\na,1.23457E+11\nb,1.23457E+11', { keyTemplate: '{id}{n:13}' }, 'rounded'],
  ['g,n\na,9\na,12', { groupField: 'g', keyField: 'n' }, "--key-template '{n:20}'"],
  ['[{"g":1,"n":-1},{"g":22,"n":-2.25}]', { keyTemplate: 'o:{g}:{n}' }, "--key-template 'o:{g}:{n:20.2}'"],
  ['g,n\na,1\na,1.5', { groupField: 'g', keyTemplate: '{n}:x' }, "--key-template '{n:20.1}:x'"],
])('%j with %j gets one warning', async (content, options, advice) => {
  expect(await warningsOf(content, options)).toEqual([expect.stringContaining(advice)]);
});

test.each<[string, Options?]>([
  ['id,bottles,expired,ttl,exp\n9,5,1,-1,7\n12,6,0,,8'],
  ['key,value,expireTime\na,1,2030-01-31T12:00:00Z'],
  ['g,id\na,09\na,12.5', { groupField: 'g' }],
  ['g,id\na,9\na,12\na,x', { groupField: 'g' }],
  ['[{"g":"a","id":"9"},{"g":"a","id":"12"}]', { groupField: 'g' }],
  ['{"north":{"N":5},"south":{"N":6}}'],
])('%j loses nothing, so it gets no warning', async (content, options) => {
  expect(await warningsOf(content, options)).toEqual([]);
});

test.each([
  ['{n:4}', '12', '0012'],
  ['{n:4}', '-12', '-9987'],
  ['{n:4}', '-0.0', '0000'],
  ['{n:2}', '+0012.00', '12'],
  ['{n:3.2}', '-15e-1', '-998.49'],
  ['{n:3.2}', '.05', '000.05'],
  ['{n:4}', '1.2E3', '1200'],
  ['o:{N:20}', '9007199254740993', 'o:00009007199254740993'],
  ['{v:1}', '1', 'x'],
])('the template %s turns %s into %s', async (keyTemplate, number, key) => {
  expect((await read(`n,v:1\n${number},x`, { keyTemplate, valueField: 'n' })).entries).toEqual([
    `${key}=${number}`,
  ]);
});

test('padded keys sort like their numbers, and match the function in the reference', async () => {
  const page = readFileSync(new URL('../../docs/reference/import.md', import.meta.url), 'utf8');
  const sortKey = new Function(`return ${/```js\n(.*?)```/s.exec(page)?.[1]}`)();
  const cents = fc.sample(fc.integer({ min: -99_999, max: 99_999 }), { seed: 1, numRuns: 300 });
  const numbers = [0, ...cents].map((n) => n / 100).sort((a, b) => a - b);
  const { written } = await read(`n\n${numbers.join('\n')}`, { keyTemplate: '{n:3.2}:x', chunkBytes: 1000 });
  const keys = written.map(({ key }) => String(key));
  expect(keys).toEqual(numbers.map((n) => `${sortKey(n, 3, 2)}:x`));
  expect(keys.toSorted()).toEqual(keys);
});

const items = ['{"Item":{"S":"pen"},"id":{"N":"1"}}', '{"id":{"N":"02"},"Items":{"NS":[".5"]}}'];
const requests = `[${items.map((item) => `{"PutRequest":{"Item":${item}}}`)}]`;

test.each<[string, string, Options?]>([
  ['an array', `[${items}]`],
  ['lines', items.join('\n')],
  ['a batch', `{"Orders":${requests}}`],
  [
    'a whole request',
    `{"ReturnConsumedCapacity":"NONE","RequestItems":{"Orders":${requests}}}`,
    { format: 'dynamodb' },
  ],
  [
    'one of two tables',
    `{"Users":[{"PutRequest":{}}],"Orders":${requests}}`,
    { format: 'dynamodb', rowsFrom: 'Orders' },
  ],
])('DynamoDB items in %s', async (_, content, options) => {
  const entries = ['1={"Item":"pen","id":1}', '2={"id":2,"Items":[0.5]}'];
  expect(await read(content, options)).toMatchObject({ entries, bad: [] });
  expect(await read(pretty(content), { ...options, format: 'dynamodb' })).toMatchObject({ entries, bad: [] });
});

test('a DynamoDB batch neither mixes tables nor ignores deletions', async () => {
  const tables = `{"A":${requests},"B":${requests}}`;
  await expect(read(tables, { format: 'dynamodb' })).rejects.toThrow('--rows-from A');
  await expect(read(tables, { format: 'dynamodb', rowsFrom: 'C' })).rejects.toThrow('no table named "C"');
  await expect(read(`{"A":${requests}}\n${tables}`, { format: 'dynamodb' })).rejects.toThrow('--rows-from A');
  expect((await read('{"A":[{"DeleteRequest":{"Key":{}}}]}')).bad).toEqual([
    expect.stringContaining('DeleteRequest'),
  ]);
});

const consulEntry = '{"key":"a","flags":7,"value":"AP8="}';

test.each([
  `[${consulEntry},{"key":"b/","flags":0,"value":""}]`,
  `${consulEntry}\n{"key":"b/","value":""}`,
  '[{"LockIndex":0,"Key":"a","Flags":7,"Value":"AP8="},{"Key":"b/","Flags":0,"Value":null}]',
])('Consul values are decoded: %s', async (content) => {
  expect(await read(content, { format: 'consul' })).toMatchObject({
    entries: ['a=0x00ff', 'b/='],
    written: [{ metadata: { 'consul-flags': '7' } }, { metadata: undefined }],
  });
});

test('reports Consul locks, and entries that are not from Consul', async () => {
  const content = '[{"Key":"a","Value":null,"Session":"s"},{"key":"b"},{"key":"c","value":"x y"}]';
  await expect(read(content, { format: 'consul' })).rejects.toThrow('--leases skip');
  expect(await read(content, { format: 'consul', leases: 'drop' })).toMatchObject({
    entries: ['a='],
    bad: [expect.stringContaining('expected a Consul entry'), expect.stringContaining('not valid base64')],
  });
});

test.each<[string, Options, string, Format]>([
  [`[${consulEntry}]`, {}, `a=${consulEntry}`, 'consul'],
  [`[${consulEntry}]`, { valueField: 'value' }, 'a=AP8=', 'consul'],
  [`[${items}]`, { keyField: 'id.N' }, `1=${items[0]}`, 'dynamodb'],
  [
    `{"A":${requests}}`,
    { rowsFrom: 'A', keyField: 'PutRequest.Item.id.N' },
    `1={"PutRequest":{"Item":${items[0]}}}`,
    'dynamodb',
  ],
])('%s with %j is stored as written only with --format json', async (content, options, entry, format) => {
  await expect(read(content, options)).rejects.toThrow(new RegExp(`--format ${format}.*--format json$`));
  expect((await read(content, { ...options, format: 'json' })).entries[0]).toBe(entry);
});

test.each([
  '{"action":"get","node":{"dir":true,"nodes":[{"key":"/color","value":"blue"}]}}',
  '{"action":"get","node":{"key":"/color","value":"blue"}}',
  '{"users":{"ann":{"age":1},"ben":{"age":2}}}',
  '{"meta":{"count":1},"data":{"color":"blue"}}',
  '{"users":[{"id":1}],"carts":[{"id":1}]}',
])('the members of %s become keys only with --format json', async (content) => {
  await expect(read(content)).rejects.toThrow(/nested data .* --format json/);
  const { written } = await read(content, { format: 'json' });
  expect(written.map(({ key }) => String(key))).toEqual(Object.keys(JSON.parse(content)));
});

test('an object of records needs no option, wherever the sample ends', () => {
  const text = '{"a":{"n":1},"b":{"m":1,"n":2},"c": {"m":1,"n":3}}';
  const options = partial<ReadOptions>({ keyNames: ['key'], rowsFrom: undefined });
  for (let end = text.indexOf(',"c"'); end <= text.length; end++)
    expect(detectFormat(partial<Input>({ name: 'f', head: text.slice(0, end) }), options)).toBe('json');
});

test('the base64 of a Consul value may have line breaks', async () => {
  const { entries } = await read('[{"key":"a","value":"Ymx1\\r\\nZQ==\\n"}]', { format: 'consul' });
  expect(entries).toEqual(['a=blue']);
});

test('a DynamoDB request with a table name is one item, and the output of batch-get-item is rejected', async () => {
  const item = '{"id":{"S":"a"}}';
  expect((await read(`{"TableName":"T","Item":${item}}`)).entries).toEqual(['a={"id":"a"}']);
  await expect(read(`{"Responses":{"T":[${item}]},"UnprocessedKeys":{}}`)).rejects.toThrow('batch-get-item');
});
