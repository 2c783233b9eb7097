/** Tests the parsing of each input format, without a cluster. */

import { gzipSync } from 'node:zlib';
import fc from 'fast-check';
import Papa from 'papaparse';
import { expect, test } from 'vitest';
import { type Options, pretty, read } from '../../test/support/import-preview.ts';
import { plainHeader, plainLine } from '../backup/plain-lines.ts';
import { ScanRow } from '../gen/kindred/v1/kv.ts';

const csv = 'id,name,n\n007,"Müller, ""Ann"" €",12345678901234567890\n8,Ben,\n';
const csvEntries = [
  '007={"id":"007","name":"Müller, \\"Ann\\" €","n":"12345678901234567890"}',
  '8={"id":"8","name":"Ben","n":""}',
];
const delimited = (delimiter: string): string => csv.replace(/,(?! )/g, delimiter);

test.each<[string, string | Buffer, Options?]>([
  ['plain', csv],
  ['no final line break', csv.trimEnd()],
  ['BOM and CRLF', `\ufeff${csv.replaceAll('\n', '\r\n')}`],
  ['mixed line endings', csv.replace('\n', '\r\n')],
  ['CR', csv.replaceAll('\n', '\r')],
  ['UTF-16 and tabs', Buffer.from(`\ufeff${delimited('\t').replaceAll('\n', '\r\n')}`, 'utf16le')],
  ['UTF-16BE without a BOM', Buffer.from(csv, 'utf16le').swap16(), { encoding: 'utf-16be' }],
  ['Windows-1252', Buffer.from(csv.replace('€', '\x80'), 'latin1'), { encoding: 'windows-1252' }],
  ['semicolons', delimited(';')],
  ['a sep= line', `sep=^\r\n${delimited('^')}`],
  [
    'a #TYPE line',
    `#TYPE System.Management.Automation.PSCustomObject\n${csv.replace('id,name,n', '"id","name","n"')}`,
  ],
  ['a title and empty rows', `Customers, May;;\n;;\n\n${delimited(';')};;\n\n`],
  ['empty margin columns', csv.replace(/^(.+)$/gm, ',$1,,')],
  ['spaces in the header', csv.replace('id,name,n', ' id, name, n ')],
  ['a space after each delimiter', csv.replace('id,name,n', 'id, name, n').replace('8,Ben', '8, Ben')],
  ['gzip', gzipSync(csv)],
])('CSV with %s', async (_, content, options) => {
  expect(await read(content, options)).toMatchObject({ entries: csvEntries, bad: [] });
});

const json = '{"id":9007199254740993,"v":{"x":1.10,"s":"a \\" ]}\\\\"}}';
const jsonEntries = [`9007199254740993=${json}`, 'b={"id":"b"}'];

test.each<[string, string, Options?]>([
  ['JSON Lines', `${json}\n\n{"id": "b"}`],
  ['an array', `[${json},{"id":"b"}]`],
  ['an indented array', `[\r\n${pretty(json)},\r\n{"id":"b"}\r\n]\r\n`],
  ['indented objects in sequence', `${pretty(json)}\n${pretty('{"id":"b"}')}\n`],
  ['an array in an object', `{"n":2,"data":[${json},{"id":"b"}],"next":null}`, { rowsFrom: 'data' }],
])('%s keeps every digit', async (_, content, options) => {
  expect(await read(content, options)).toMatchObject({ entries: jsonEntries, bad: [] });
});

test.each<[string, Options, string[]]>([
  ['Key,Value\na,1\nb,\n', {}, ['a=1', 'b=']],
  ['key,value,note\na,1,x\n', {}, ['a={"key":"a","value":"1","note":"x"}']],
  ['key,group,value\na,g,1\n', {}, ['a={"key":"a","group":"g","value":"1"}']],
  ['key,group,value\na,g,1\n', { groupField: 'group' }, ['g/a=1']],
  ['key,value\na,1\n', { wholeRow: true }, ['a={"key":"a","value":"1"}']],
  ['id,key,value\n7,color,red\n', { keyField: 'id' }, ['7={"id":"7","key":"color","value":"red"}']],
  ['u,key,value\n7,a,1\n', { keyTemplate: 'u:{u}' }, ['u:7={"u":"7","key":"a","value":"1"}']],
  ['id,value,Value\n7,a,b\n', {}, ['7={"id":"7","value":"a","Value":"b"}']],
  [
    'id,g,keyGroup,value\n7,a,b,1\n',
    { groupField: 'g' },
    ['a/7={"id":"7","g":"a","keyGroup":"b","value":"1"}'],
  ],
  ['[{"keyBase64":"YQ==","keyGroupBase64":"Zw==","value":"1"}]', { keyTemplate: 'u:{key}' }, ['g/u:a=1']],
  ['id,image,imageBase64\n7,cat.png,AP8=\n', { valueField: 'imageBase64' }, ['7=0x00ff']],
  ['a,1\nb,2\n', { headerLine: 0 }, ['a=1', 'b=2']],
  ['a\t"x" y\nb\t{"c":1}\n', { headerLine: 0, hasQuotes: false }, ['a="x" y', 'b={"c":1}']],
  ['t,u,v\nx,y,z\n', { keyTemplate: 'k:{t}:{U}', valueField: 'v' }, ['k:x:y=z']],
  ['t,u,v\nx,y,z\n', { groupField: 't', keyField: 'u', valueField: 'v' }, ['x/y=z']],
  ['{"a":"1","b":{"c": 1e400},"d":null}', { format: 'json' }, ['a=1', 'b={"c":1e400}', 'd=null']],
  ['{"a":{"v":1},"b":{"v":2}}', { keyTemplate: 'u:{key}', valueField: 'v' }, ['u:a=1', 'u:b=2']],
  ['{"key":"a","value":"1"}', {}, ['a=1']],
  [
    '{"key":"a","value":[1]}\n{"keyBase64":"/w==","keyGroup":"g","valueBase64":"AP8="}',
    {},
    ['a=[1]', 'g/0xff=0x00ff'],
  ],
  ['[["a",1],["b",2]]', {}, ['a=1', 'b=2']],
  ['[{"_id":{"$oid":"5f"},"v":1}]', { keyField: '_id.$oid', valueField: 'v' }, ['5f=1']],
  ['[{"_id":{"$oid":"5f"},"v":1}]', {}, ['5f={"_id":{"$oid":"5f"},"v":1}']],
  ...[
    '{"$binary":{"base64":"c//SZESzTGmQ6OfR38A11A==","subType":"04"}}',
    '{"$binary":{"subType":"04","base64":"c\\/\\/SZESzTGmQ6OfR38A11A=="}}',
    '{"$binary":"c//SZESzTGmQ6OfR38A11A==","$type":"04"}',
  ].map((id): [string, Options, string[]] => [
    `[{"_id":${id},"v":1}]`,
    { valueField: 'v' },
    ['73ffd264-44b3-4c69-90e8-e7d1dfc035d4=1'],
  ]),
  ['key,value\na,1\n', { group: 'g' }, ['g/a=1']],
  ['[{"_id":{"$numberLong":"7"},"v":1}]', { keyTemplate: 'u:{_id}', valueField: 'v' }, ['u:7=1']],
  ["key,value\n'=a,''b\n", {}, ["'=a=''b"]],
  ['\ufeff"key";"value";""\r\n"a";"\'=1";"kindred:escaped"\r\n"b";"\'=1";""\r\n', {}, ['a==1', "b='=1"]],
  [",value,key\nkindred:escaped,'=1,a\n", {}, ['a==1']],
  ["a,'=1,kindred:escaped\nb,2\n", { headerLine: 0 }, ['a==1', 'b=2']],
  ["key,value,note\na,'=1,kindred:escaped\n", { valueField: 'value' }, ["a='=1"]],
])('the key and value of %j with %j', async (content, options, entries) => {
  expect(await read(content, options)).toMatchObject({ entries, bad: [] });
});

test('the advice for a binary ID that is not a standard UUID names a field that works', async () => {
  const content = '[{"_id":{"$binary":{"base64":"c//SZESzTGmQ6OfR38A11A==","subType":"03"}},"v":1}]';
  expect((await read(content)).bad).toEqual([expect.stringContaining("'_id.$binary.base64'")]);
  const { entries } = await read(content, { keyField: '_id.$binary.base64', valueField: 'v' });
  expect(entries).toEqual(['c//SZESzTGmQ6OfR38A11A===1']);
});

test('an import into one group rejects the rows of other groups', async () => {
  const content = ['g', 'h'].map((keyGroup) => JSON.stringify({ key: 'k', keyGroup, value: 'v' })).join('\n');
  expect(await read(content, { group: 'g' })).toMatchObject({
    entries: ['g/k=v'],
    bad: [expect.stringContaining('another group')],
  });
});

test('the output of etcdctl 3.4', async () => {
  const content =
    '{"header":{"cluster_id":14841639068965178418,"member_id":10276657743932975437,"revision":6,"raft_term":2},"kvs":[{"key":"L2Jpbg==","create_revision":4,"mod_revision":4,"version":1,"value":"AP8B"},{"key":"L2NvbmZpZy9lbXB0eQ==","create_revision":3,"mod_revision":3,"version":1},{"key":"L2xlYXNl","create_revision":5,"mod_revision":5,"version":1,"value":"aGVsZA==","lease":7587899826631417098}],"more":true,"count":5}\n';
  await expect(read(content)).rejects.toThrow(/--leases skip .* --leases drop/);
  expect((await read(content, { leases: 'skip' })).entries).toEqual(['/bin=0x00ff01', '/config/empty=']);
  const { entries, notes } = await read(content, { leases: 'drop' });
  expect(entries).toEqual(['/bin=0x00ff01', '/config/empty=', '/lease=held']);
  expect(notes.join('\n')).toContain('only 3 of 5 keys');
});

test('JSON Lines are recognized although the first line is long', async () => {
  const line = (id: number): string => `{"text":"${'x'.repeat(100_000)}","id":${id}}\n`;
  const { notes } = await read(line(1) + line(2), { chunkBytes: 1000 });
  expect(notes).toEqual([expect.stringContaining('JSON Lines; the key is "id"')]);
});

test('warns about a row of totals', async () => {
  expect((await read('id,n\na,1\nTotal,1\n')).notes.at(-1)).toContain('line 3 looks like a row of totals');
});

test('DynamoDB exports and scans', async () => {
  const item =
    '{"id":{"N":"12345678901234567890123456789012345678"},"b":{"B":"AP8="},"m":{"M":{"l":{"L":[{"NULL":true},{"BOOL":false}]}}},"s":{"SS":["x"]},"n":{"NS":["1.5"]}}';
  const id = '12345678901234567890123456789012345678';
  const entry = `${id}={"id":${id},"b":"AP8=","m":{"l":[null,false]},"s":["x"],"n":[1.5]}`;
  const exported = await read(gzipSync(`{"Item":${item}}\n{"Item":{"id":{"X":1}}}\n`));
  expect(exported).toMatchObject({
    entries: [entry],
    bad: ['f, line 2: invalid DynamoDB attribute: {"X":1}'],
  });
  const scanned = pretty(`{"Items":[${item}],"Count":1,"ScannedCount":1,"NextToken":"abc"}`);
  expect(await read(scanned)).toMatchObject({
    entries: [entry],
    notes: expect.arrayContaining([expect.stringContaining('only one page')]),
  });
  expect((await read(scanned, { valueField: 'b' })).entries).toEqual([`${id}=0x00ff`]);
});

test('bad rows are reported with the line where they start, and the other rows are read', async () => {
  const rows = [
    'key,value',
    'a,"1',
    '2"',
    '',
    'b,1,2',
    ',3',
    'c',
    `d,${'x'.repeat(201)}`,
    'e,"5" disk"',
    'a,6',
  ];
  expect(await read(rows.join('\r\n'))).toMatchObject({
    entries: ['a=1\r\n2', 'a=6'],
    duplicates: 1,
    bad: [
      'f, line 5: expected 2 columns, but found 3',
      'f, line 6: the key field "key" is empty',
      'f, line 7: expected 2 columns, but found 1',
      'f, line 8: the value has 201 bytes, but the limit is 200',
      expect.stringContaining('f, line 9: a quoted cell is not closed properly.'),
    ],
  });
  const lines = [
    '{"key":"a","value":1}',
    '{"key":"b",',
    '',
    '{"value":1}',
    '{"key":{"shop":1},"value":1}',
    '7',
  ];
  expect((await read(lines.join('\n'))).bad).toEqual([
    expect.stringContaining('f, line 2: invalid JSON'),
    'f, line 4: the field "key" is missing. Choose a key that every row has with --key-field NAME',
    expect.stringMatching(/^f, line 5: .* --key-field key\.shop$/),
    'f, line 6: expected a JSON object, but found 7',
  ]);
});

test.each([
  ['CSV', 'key,value\r\n', (n: number) => `${n},"ü\r\n${n}"\r\n`, 'x'],
  ['a JSON array', '[\r\n', (n: number) => `{"key":${n},\r\n"value":"ü\\r\\n${n}"},\r\n`, '{"key":oops}]'],
])(
  '%s that is longer than the detection sample is read across chunks',
  { tags: 'gate' },
  async (_, start, row, end) => {
    const numbers = Array.from({ length: 6000 }, (__, n) => n);
    const { entries, bad } = await read(start + numbers.map(row).join('') + end, { chunkBytes: 61 });
    expect(entries).toEqual(numbers.map((n) => `${n}=ü\r\n${n}`));
    expect(bad).toEqual([expect.stringContaining('f, line 12002: ')]);
  },
);

test.each<[string | Buffer, string]>([
  ['a,1\nb,2\n', 'Line 1 has "a", "1". Choose the key column with --key-field NAME, or use --no-header'],
  ['a,1\nb,2\nc,3\nid,4\ne,5\n', 'line 4 looks like a header, but the lines above it look like data'],
  ['id,a,a\n1,2,3\n', 'two columns named "a"'],
  [Buffer.from('id,name\n1,a\n2,M\xfcller\n', 'latin1'), 'f, line 3: the text is not valid UTF-8'],
  ['PK\x03\x04\x14\x00\x06\x00', 'is an Excel workbook'],
  ['[{"name":"a"}]', 'The fields are "name". Choose the key with --key-field'],
  ['{"id":1,"name":"a"}', 'Use --format jsonl to import it as one row'],
  ['{"total":1,"users":[{"id":1}]}', 'Use --rows-from users'],
  ['{"total":1,"users$(id)":[{"id":1}]}', "Use --rows-from 'users$(id)'"],
  ['[{"id":1},\n{"id":2}', 'f, line 2: invalid JSON: expected , or ] but the input ends here'],
  ['{"Metadata":{},"Keys":{},"NewImage":{}}', 'incremental DynamoDB export'],
])('%j is rejected with its cause', async (content, message) => {
  await expect(read(content)).rejects.toThrow(message);
});

test.each([
  ['{"id":"a","value":1}', '{"id":"b","value":2,"unit":"kg"}'],
  ['{"id":"a","value":1,"keyGroup":"g"}', '{"ID":"b"}'],
  ['["a",1]', '["b",2,3]'],
])('%s and %s are stored the same way in either order, with a warning', async (a, b) => {
  const [forward, backward] = [await read(`[${a},${b}]`), await read(`[${b},${a}]`)];
  expect(forward).toMatchObject({ entries: backward.entries.toReversed(), bad: [] });
  expect(forward.notes.at(-1)).toContain('--whole-row');
});

test('a row is rejected if it would have another key as the first row of a file', async () => {
  expect(await read('[{"id":1},{"id":2,"key":"C major"},{"_id":3}]')).toMatchObject({
    entries: ['1={"id":1}'],
    bad: [expect.stringContaining('--key-field id'), expect.stringContaining('"id" is missing')],
  });
});

test('suggests the key field that a rejected row shares with the first row', async () => {
  const { bad } = await read('[{"id":1,"_id":"a"},{"_id":"b"},{"key":"c"}]');
  expect(bad).toEqual([
    expect.stringMatching(/--key-field _id$/),
    expect.stringMatching(/--key-field NAME$/),
  ]);
});

function exportedCsv(pairs: readonly (readonly (string | Buffer)[])[], base64 = false): string {
  const options = { format: 'csv', base64, raw: false } as const;
  const lines = pairs.map(([key = '', data = '']) => {
    const body = { $case: 'value', value: { data: Buffer.from(data) } } as const;
    const line = plainLine(
      ScanRow.create({ key: { key: Buffer.from(key) }, result: { versions: [{ body }] } }),
      options,
    );
    return line.kind === 'line' ? `${line.text}\n` : '';
  });
  return plainHeader(options) + lines.join('');
}

const cellText = (minLength: number): fc.Arbitrary<string> =>
  fc.string({
    unit: fc.constantFrom(...'=+-@＝\'",;\t\r\n a', 'key', 'kindred:escaped'),
    minLength,
    maxLength: 6,
  });
const cellPairs = fc.array(fc.tuple(cellText(1), cellText(0)), { maxLength: 4 });

test('a CSV export has no formula, whichever delimiter a spreadsheet expects', () => {
  const property = fc.property(cellPairs, fc.constantFrom(',', ';', '\t'), (pairs, delimiter) => {
    const { data } = Papa.parse<string[]>(exportedCsv(pairs), { delimiter, newline: '\n' });
    expect(data.flat().filter((cell) => /^\s*[=+\-@＝]/.test(cell))).toEqual([]);
  });
  fc.assert(property, { seed: 1, numRuns: 500 });
});

test('a CSV export imports as the same bytes', { tags: 'gate' }, async () => {
  const property = fc.asyncProperty(cellPairs, async (pairs) => {
    expect(await read(exportedCsv(pairs), { chunkBytes: 1_000 })).toMatchObject({
      entries: pairs.map((pair) => pair.join('=')),
      bad: [],
    });
  });
  await fc.assert(property, {
    seed: 1,
    numRuns: 200,
    examples: [[[['a', 'x\nid;n\n1;2\n3;4\n5;6']]], [[['key', 'value']]], [[[' ', '']]]],
  });
});

test('a CSV export escapes base64 too, and leaves harmless rows unchanged', async () => {
  const text = exportedCsv([['a', Buffer.of(0xf8)]], true);
  expect(text).toBe("keyBase64,valueBase64\nYQ==,'+A==,kindred:escaped\n");
  expect((await read(text)).entries).toEqual(['a=0xf8']);
  expect(exportedCsv([["'a", '-1.5']])).toBe("key,value\n'a,-1.5\n");
});

test.each([
  ['a', '-1.5e-7', 'a,-1.5e-7'],
  ['-100', 'Ann Lee', '-100,Ann Lee'],
  ['-100', '-2', '-100,-2'],
  ['-100', '{"a":1}', '-100,"{""a"":1}"'],
  ['@ann', '-2', "'@ann,-2,kindred:escaped"],
  ['-1', '2+SUM(A1)', "'-1,2+SUM(A1),kindred:escaped"],
])('a CSV export writes the key %s and the value %s as %s', async (key, value, line) => {
  const text = exportedCsv([[key, value]]);
  expect(text).toBe(`key,value\n${line}\n`);
  expect((await read(text)).entries).toEqual([`${key}=${value}`]);
});

test('spaces around a key are kept, with one warning', async () => {
  const { entries, notes } = await read('key,value\n1,a\n 2 ,b\n3 ,c\n');
  expect(entries).toEqual(['1=a', ' 2 =b', '3 =c']);
  expect(notes.slice(1)).toEqual([expect.stringContaining('line 3: the key " 2 " starts or ends with')]);
});

test.each<[string, string, Options?]>([
  ['{"key":"a","value":1,"key":"b"}', 'key'],
  [String.raw`{"key":"a","value":1,"v\u0061lue":2}`, 'value'],
  ['{"key":"a","value":1,"keyGroup":"g","keyGroup":""}', 'keyGroup'],
  ['{"key":"a","value":1,"expireTime":"2030-01-31T12:00:00Z","expireTime":null}', 'expireTime'],
  ['{"key":"a","value":1,"metadata":{"m":"1","m":"2"}}', 'metadata.m'],
  ['{"user":{"id":1,"id":2}}', 'user.id', { keyField: 'user.id' }],
])('reports a row that has two values for a field that the import uses: %s', async (row, name, options) => {
  const { entries, bad } = await read(`${row}\n`, { format: 'jsonl', ...options });
  expect([entries, bad]).toEqual([[], [expect.stringContaining(`"${name}" appears twice`)]]);
});

test('keeps the duplicate members of a value', async () => {
  const row = '{"id":1,"id":1,"n":1,"n":2}';
  expect((await read(`${row}\n`, { format: 'jsonl' })).entries).toEqual([`1=${row}`]);
});
