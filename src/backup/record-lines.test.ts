import { Readable } from 'node:stream';
import { gzipSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { ExportedRecord } from '../gen/kindred/v1/export.ts';
import { linesOf } from './line-reader.ts';
import { recordBytes, recordLine } from './record-json.ts';
import {
  ExportCheck,
  endLine,
  headerLine,
  IncompleteExport,
  noRecords,
  type RecordSum,
  withRecord,
} from './record-lines.ts';

const header = headerLine({ format: 1, cluster: 'shop', bucket: 'carts', begun: '2026-01-31T12:00:00.000Z' });
const records = ['{"key":{"key":"YQ=="}}', '{"key":{"key":"Yg=="}}', '{"key":{"key":"Yw=="}}'];
const sum = records.reduce<RecordSum>(withRecord, noRecords);
const whole = [header, ...records, endLine(sum)];

function recordsIn(lines: readonly string[]): readonly string[] {
  const check = new ExportCheck();
  const found = lines.filter((line) => check.next(line));
  check.finish();
  return found;
}

test('the file format is stable', () => {
  expect(whole[0]).toBe(
    '{"kindredExport":{"format":1,"cluster":"shop","bucket":"carts","begun":"2026-01-31T12:00:00.000Z"}}',
  );
  expect(whole.at(-1)).toBe('{"end":{"records":3,"crc32":"57ee4750"}}');
});

test('accepts concatenated exports', () => {
  expect(recordsIn(whole)).toEqual(records);
  expect(recordsIn([...whole, header, endLine(noRecords), ...whole])).toEqual([...records, ...records]);
});

test('reports missing and modified records', () => {
  const problem = (lines: readonly string[]): string => {
    try {
      recordsIn(lines);
    } catch (error) {
      if (error instanceof IncompleteExport) return error.message;
      throw error;
    }
    return '';
  };
  expect(problem([])).toBe('it is empty');
  expect(problem(whole.slice(0, -1))).toContain('the export that starts at line 1 has no end marker');
  expect(problem([...whole.slice(0, -1), ...whole])).toContain('has no end marker');
  expect(problem(whole.toSpliced(2, 1))).toBe('line 4 declares 3 records, but the export has 2');
  expect(problem(whole.with(2, '{"key":{"key":"Yz=="}}'))).toContain('including spaces and the order');
  expect(problem([header.replace('"format":1', '"format":2')])).toContain('a newer release');
});

test('reads lines with any line ending, encoding, compression and chunking', async () => {
  const read = async (bytes: Buffer, size: number): Promise<readonly string[]> => {
    const chunks = Array.from({ length: Math.ceil(bytes.length / size) }, (_, at) =>
      bytes.subarray(at * size, (at + 1) * size),
    );
    const lines: string[] = [];
    for await (const line of linesOf(Readable.from(chunks), 'the pipe')) lines.push(line);
    return lines;
  };
  const plain = Buffer.from(`${whole.join('\n')}\n`);
  const windows = Buffer.from(`\uFEFF${whole.join('\r\n')}`);
  const members = Buffer.concat([gzipSync(plain.subarray(0, 50)), gzipSync(plain.subarray(50))]);
  const powerShell = Buffer.from(`\uFEFF${whole.join('\r\n')}`, 'utf16le');
  const bigEndian = Buffer.from(`\uFEFF${whole.join('\n')}`, 'utf16le').swap16();
  const classicMac = Buffer.from(whole.join('\r'));
  for (const bytes of [plain, windows, classicMac, members, powerShell, bigEndian])
    for (const size of [1, 7, 1_000]) expect(await read(bytes, size)).toEqual(whole);
  for (const size of [1, 1_000]) {
    await expect(read(Buffer.from('first line\ncafé\n', 'latin1'), size)).rejects.toThrow(
      'the pipe, line 2: the text is not valid UTF-8',
    );
    await expect(read(powerShell.subarray(2), size)).rejects.toThrow('UTF-16 without a byte order mark');
  }
  expect(await read(Buffer.alloc(0), 1)).toEqual([]);
  await expect(read(members.subarray(0, -20), 100)).rejects.toThrow(
    'the pipe cannot be read: unexpected end',
  );
});

test('a record round-trips through one line of ProtoJSON', () => {
  const dot = { replica: 2 ** 53 - 3, epoch: 4, counter: 5 };
  const record = ExportedRecord.fromPartial({
    key: { bucket: 'carts', key: Buffer.from([0, 255]) },
    clock: { entries: [dot] },
    versions: [
      {
        version: {
          body: { $case: 'value', value: { data: Buffer.from('\u2028'), metadata: { a: 'ü' } } },
          dot,
          writtenAt: { seconds: 1_700_000_000, nanos: 123_456_000 },
        },
        requestId: Buffer.alloc(16, 1),
      },
    ],
  });
  const encoded = ExportedRecord.encode(record).finish();
  const line = recordLine(encoded);
  expect(JSON.parse(line)).toEqual({
    key: { bucket: 'carts', key: 'AP8=' },
    clock: { entries: [{ replica: '9007199254740989', epoch: 4, counter: '5' }] },
    versions: [
      {
        version: {
          value: { data: '4oCo', metadata: { a: 'ü' } },
          dot: { replica: '9007199254740989', epoch: 4, counter: '5' },
          writtenAt: '2023-11-14T22:13:20.123456Z',
        },
        requestId: 'AQEBAQEBAQEBAQEBAQEBAQ==',
      },
    ],
  });
  expect(recordBytes(line, undefined)).toEqual(encoded);
  expect(ExportedRecord.decode(recordBytes(line, 'old')).key?.bucket).toBe('old');
  expect(() => recordBytes('{"kye":{}}', undefined)).toThrow('kye');
  const newer = Buffer.concat([encoded, Buffer.from([0xa2, 6, 1, 7])]);
  expect(() => recordLine(newer)).toThrow('use the same release as the nodes');
});
