import type { LimitConfig } from '../config/config.ts';
import { ByteWriter, varintLength } from '../core/binary.ts';
import { tooLarge } from '../core/failure.ts';
import { Value } from '../gen/kindred/v1/types.ts';
import { encodeMessage, finish, takeWriter } from '../grpc-server/encode-message.ts';

/** The maximum length of `Value.content_type` in UTF-8 bytes. */
const contentTypeBytesMax = 255;

/** Checks a value's size limits. `valueBytesMax` is the bucket's limit, and `field` is the value's path in the request. */
export function checkValue(
  { data, contentType, metadata }: Value,
  valueBytesMax: number,
  { metadataBytesMax }: Pick<LimitConfig, 'metadataBytesMax'>,
  field = 'value',
): void {
  if (data.length > valueBytesMax) throw tooLarge(`${field}.data`, data.length, valueBytesMax);
  let about = utf8Length(contentType);
  if (about > contentTypeBytesMax) throw tooLarge(`${field}.content_type`, about, contentTypeBytesMax);
  for (const name in metadata) about += utf8Length(name) + utf8Length(metadata[name] as string);
  if (about > metadataBytesMax) throw tooLarge(`${field}.metadata`, about, metadataBytesMax);
}

function utf8Length(text: string): number {
  return text.length === 0 ? 0 : Buffer.byteLength(text, 'utf8');
}

/** Encodes a value for storage. Metadata is sorted by name so that equal values have identical bytes. */
export function encodeValue(value: Value): Uint8Array {
  const names = Object.keys(value.metadata);
  if (names.length === 0 && value.contentType === '') return encodeData(value.data);
  if (names.length < 2) return encodeMessage(Value, value);
  const writer = takeWriter();
  if (value.data.length > 0) writer.uint32(10).bytes(value.data);
  if (value.contentType !== '') writer.uint32(18).string(value.contentType);
  // The default order is by UTF-16 code unit, so the result does not depend on the locale.
  for (const name of names.sort()) {
    writer.uint32(26).fork();
    writer.uint32(10).string(name);
    writer.uint32(18).string(value.metadata[name] as string);
    writer.join();
  }
  return finish(writer);
}

const noBytes = new Uint8Array(0);

/** Encodes a value that has no content type or metadata. The data is copied only once. */
function encodeData(data: Uint8Array): Uint8Array {
  const { length } = data;
  if (length === 0) return noBytes;
  const writer = new ByteWriter(1 + varintLength(length) + length);
  writer.u8(10);
  writer.varint(length);
  writer.raw(data);
  return writer.bytes;
}
