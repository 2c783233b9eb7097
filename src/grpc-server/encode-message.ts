/**
 * Encodes messages with one shared writer. A new protobuf writer's buffer starts at 128 bytes and doubles as it grows, so without
 * sharing, every 10 KiB message would produce a 16 KiB array of garbage.
 */

import { BinaryWriter } from '@bufbuild/protobuf/wire';
import type { MessageType } from './service.ts';

/** The shared writer is discarded after encoding a message larger than this, because its buffer never shrinks. */
const keptBytesMax = 256 * 1024;

let kept: BinaryWriter | undefined;

/** A message type whose `encode` accepts a writer. It is separate from `MessageType`, which also covers third-party types. */
interface WritingType<T> {
  encode(message: T, writer: BinaryWriter): { finish(): Uint8Array };
}

/** Encodes a message into a new array. */
export function encodeMessage<T>(type: MessageType<T>, message: T): Uint8Array {
  const writer = takeWriter();
  const written = (type as WritingType<T>).encode(message, writer);
  if (written === writer) return finish(writer);
  kept = writer;
  return written.finish();
}

/** Borrows the shared writer until `finish` is called. If encoding throws, the writer holds partial output and isn't reused. */
export function takeWriter(): BinaryWriter {
  const writer = kept ?? new BinaryWriter();
  kept = undefined;
  return writer;
}

/** Returns the encoded bytes and releases a writer that was borrowed with `takeWriter`. The writer must not be used afterward. */
export function finish(writer: BinaryWriter): Uint8Array {
  const bytes = writer.finish();
  if (bytes.length <= keptBytesMax) kept = writer;
  return bytes;
}
