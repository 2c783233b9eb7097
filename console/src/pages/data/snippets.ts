/** Commands and programs that read a key. They are quoted correctly for any key, and never contain a token. */

import { base64Encode } from '@bufbuild/protobuf/wire';
import { shellWord } from '../../../../src/core/shell-words.ts';
import type { MergedValue } from '../../gen/kindred/v1/types_pb.ts';
import type { LinkedKey } from '../../shell/links.ts';
import { utf8Of } from '../../text/bytes.ts';
import { type Connection, cliCommand, usesTls } from '../../text/commands.ts';
import { hexOf } from '../../text/values.ts';
import { languages, type Reading } from './programs.ts';

export const tools = ['curl', 'grpcurl', 'CLI', 'TypeScript', 'Python', 'Go', 'Java', 'Rust'] as const;
export type Tool = (typeof tools)[number];

/** Returns undefined if the tool can't name the key's group. `crdt` is undefined for a plain value. */
export function snippet(
  tool: Tool,
  address: LinkedKey,
  connection: Connection,
  crdt?: MergedValue,
): string | undefined {
  if (tool === 'curl') return curl(address, connection);
  if (tool === 'grpcurl') return grpcurl(address, connection);
  if (tool === 'CLI') return cli(address, connection);
  const group = address.group === undefined ? '' : printable(address.group);
  if (group === undefined) return undefined;
  const bucket = JSON.stringify(group === '' ? address.bucket : `${address.bucket}/${group}`);
  const text = printable(address.key);
  const { binary, program } = languages[tool];
  return program(
    readingOf(crdt),
    bucket,
    text === undefined ? binary(hexOf(address.key)) : JSON.stringify(text),
  );
}

function readingOf(crdt: MergedValue | undefined): Reading {
  if (crdt === undefined) return 'get';
  const { fields, count, set, flag, assign, atLeast, atMost, countUp, onceSet } = crdt;
  const handles = { counter: count, set, flag, register: assign, maximum: atLeast, minimum: atMost };
  const [only, ...others] = Object.entries(handles).filter(([, value]) => value !== undefined);
  // The libraries' sets hold strings.
  const isText = set?.members.every((member) => utf8Of(member) !== undefined) ?? true;
  const isSimple = Object.keys(fields).length + others.length === 0 && (countUp ?? onceSet) === undefined;
  return only !== undefined && isSimple && isText ? (only[0] as Reading) : 'scan';
}

/** Returns text that is safe to paste. Its JSON string has the same meaning in all five languages. */
function printable(bytes: Uint8Array): string | undefined {
  const text = utf8Of(bytes);
  return text === undefined || /[\p{C}\p{Zl}\p{Zp}]/u.test(text) ? undefined : text;
}

function percentEncoded(bytes: Uint8Array): string {
  const encode = (byte: number): string => `%${hexOf(Uint8Array.of(byte)).toUpperCase()}`;
  return Array.from(bytes, (byte) => String.fromCharCode(byte).replace(/[^\w./~-]/, () => encode(byte))).join(
    '',
  );
}

function authorization({ needsToken }: Connection): string {
  return needsToken ? ' -H "Authorization: Bearer $KINDRED_TOKEN"' : '';
}

function curl({ bucket, key, group }: LinkedKey, connection: Connection): string {
  // curl would resolve the segments "." and "..".
  const needsHex = /(^|\/)\.\.?(\/|$)/.test(percentEncoded(key));
  const encode = needsHex ? hexOf : percentEncoded;
  const query = [needsHex && 'encoding=hex', group && `group=${encode(group)}`].filter(Boolean).join('&');
  const url = `${connection.origin}/v1/buckets/${bucket}/keys/${encode(key)}${query && `?${query}`}`;
  return `curl${authorization(connection)} ${shellWord(url)}`;
}

function grpcurl({ bucket, key, group }: LinkedKey, connection: Connection): string {
  const name =
    group === undefined
      ? { key: base64Encode(key) }
      : { group: base64Encode(group), groupKey: base64Encode(key) };
  return [
    `grpcurl${usesTls(connection) ? '' : ' -plaintext'}${authorization(connection)}`,
    `-d ${shellWord(JSON.stringify({ key: { bucket, ...name } }))}`,
    `${shellWord(connection.endpoint)} kindred.v1.KeyValueService/Get`,
  ].join(' \\\n  ');
}

function cli({ bucket, key, group }: LinkedKey, connection: Connection): string {
  const needsHex = [key, group].some((bytes) => bytes !== undefined && printable(bytes) === undefined);
  const encode = (bytes: Uint8Array): string => (needsHex ? hexOf(bytes) : (printable(bytes) as string));
  const words = ['--bucket', bucket];
  if (group !== undefined) words.push('--group', encode(group));
  if (needsHex) words.push('--hex');
  if (encode(key).startsWith('-')) words.push('--');
  return cliCommand(connection, 'get', [...words, encode(key)]);
}
