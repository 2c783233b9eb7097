import { expect, test } from 'vitest';
import { ConfigError } from './config-error.ts';
import { decodeConfigFile, readConfigFile } from './config-file.ts';
import { parseConfig } from './parse-config.ts';

const TEXT = 'cluster: { id: café }\nnode: n1\n';

function read(bytes: Uint8Array): Record<string, unknown> {
  return readConfigFile(decodeConfigFile('k.yaml', bytes)).input;
}

function utf16be(text: string): Buffer {
  return Buffer.from(text, 'utf16le').swap16();
}

test.each([
  ['UTF-8', Buffer.from(TEXT)],
  ['UTF-8 with a byte-order mark', Buffer.from(`\ufeff${TEXT}`)],
  ['UTF-16, little endian', Buffer.from(`\ufeff${TEXT}`, 'utf16le')],
  ['UTF-16, big endian', utf16be(`\ufeff${TEXT}`)],
  ['CRLF line endings', Buffer.from(TEXT.replaceAll('\n', '\r\n'))],
  ['CR line endings', Buffer.from(`# a comment\n${TEXT}`.replaceAll('\n', '\r'))],
])('reads %s', (_name, bytes) => {
  expect(read(bytes)).toEqual({ cluster: { id: 'café' }, node: 'n1' });
});

test.each([
  ['Latin-1', Buffer.from(TEXT, 'latin1'), /^k\.yaml:1: .*not valid UTF-8: save the file as UTF-8$/],
  [
    'a truncated UTF-16 character',
    Buffer.from(`\ufeff${TEXT}`, 'utf16le').subarray(0, 21),
    /not valid UTF-16LE/,
  ],
  ['UTF-16 without a byte-order mark', Buffer.from(TEXT, 'utf16le'), /UTF-16 without a byte order mark/],
  ['UTF-16BE without a byte-order mark', utf16be(TEXT), /UTF-16 without a byte order mark/],
  ['zeros at the end', Buffer.from(`${TEXT}\0\0\0`), /contains zero bytes/],
  ['only zeros', Buffer.alloc(4096), /contains zero bytes/],
  ['nothing', Buffer.alloc(0), /has no fields/],
  ['only a byte-order mark', Buffer.from('\ufeff'), /has no fields/],
  ['only a UTF-16 byte-order mark', Buffer.from([0xff, 0xfe]), /has no fields/],
  ['only comments', Buffer.from('# a template\n\n# without its values\n'), /has no fields/],
  ['only a document marker', Buffer.from('---\n'), /has no fields/],
  ['tabs', Buffer.from('cluster:\n\tid: a\n'), /^k\.yaml:2: is indented with a tab/],
  [
    'a no-break space',
    Buffer.from('cluster:\n  id:\u00a0a\n  partitions: 8\n'),
    /^k\.yaml:2: .*character U\+00A0/,
  ],
  ['a no-break space alone', Buffer.from('node:\u00a0n1\n'), /^k\.yaml:1: .*character U\+00A0/],
  ['two documents', Buffer.from('node: a\n---\nnode: b\n'), /contains several documents/],
  ['an undefined alias', Buffer.from('node: *n\n'), /^k\.yaml: .*alias/],
])('rejects %s', (_name, bytes, message) => {
  expect(() => read(bytes)).toThrow(ConfigError);
  try {
    read(bytes);
  } catch (error) {
    expect((error as ConfigError).problems).toEqual([expect.stringMatching(message)]);
  }
});

test('rejects a file truncated after a section name, and treats {} as all defaults', () => {
  const parse = (text: string) => parseConfig({ file: { name: 'k.yaml', text } });
  expect(() => parse('cluster: { id: a }\nmembers:\n')).toThrow('k.yaml:2: members: is empty');
  expect(() => parse('cluster: { id: a }\nstorage:')).toThrow('k.yaml:2: storage: is empty');
  expect(parse('{}').config.cluster.id).toBe('kindred');
});

test('warns about a file that may be truncated', () => {
  const warnings = (text: string) => parseConfig({ file: { name: 'k.yaml', text } }).warnings;
  const members = 'members: [{ id: n1, host: a }]\n';
  expect(warnings(`${members}timeouts:\n  drain_ms: 1000\n`)).toEqual([]);
  expect(warnings(`${members}timeouts:\n  drain_ms: 10`)).toEqual([
    expect.stringMatching(/^k\.yaml: does not end with a newline/),
  ]);
  expect(warnings(JSON.stringify({ members: [{ id: 'n1', host: 'a' }] }))).toEqual([]);
  expect(warnings('cluster: { id: a }\n')).toEqual([expect.stringMatching(/^k\.yaml lists no members/)]);
});

test.each([
  [
    'members: [{ id:\u00a0n1, host: a }]',
    /its name contains a space or another invalid character: "id:\\u00a0n1"/,
  ],
  ['timeouts: { drain_ms: "7" }', /must be a number, so remove the quotes; found "7"/],
  ['timeouts: { drain_ms: 1m }', /must be a number of milliseconds: 60000; found "1m"/],
  ['memory: { budget_bytes: 256MiB }', /must be a number of bytes: 268435456; found "256MiB"/],
  [`buckets: [${'{ name: a },'.repeat(1001)}]`, /buckets: has 1,001 items; the limit is 1,000$/],
  ['http: { allowed_hosts: kv.example }', /must be a list, so put it in brackets: \[kv\.example\]/],
  ['anti_entropy: { enabled: yes }', /must be true or false; found "yes"/],
  ['members: [{ id: 1, host: a }]', /members\[0\]\.id: must be text, so put it in quotes; found 1/],
])('suggests a fix, case %#', (text, message) => {
  expect(() => parseConfig({ file: { name: 'k.yaml', text } })).toThrow(message);
});
