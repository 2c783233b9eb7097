/**
 * Encodes messages with one shared writer. A new protobuf writer begins with 128 bytes and doubles, so each message of 10 KiB
 * would leave an array of 16 KiB to the garbage collector.
 */

import { BinaryWriter } from '@bufbuild/protobuf/wire';
import type { MessageType } from './service.ts';

/** After a larger message the writer is not kept, because its buffer never shrinks. */
const keptBytesMax = 256 * 1024;

let kept: BinaryWriter | undefined;

/** What every generated type can do but `MessageType` does not ask for, because services of packages bring types of their own. */
interface WritingType<T> {
  encode(message: T, writer: BinaryWriter): { finish(): Uint8Array };
}

/** The message's bytes, in an array of their own. */
export function encodeMessage<T>(type: MessageType<T>, message: T): Uint8Array {
  const writer = takeWriter();
  const written = (type as WritingType<T>).encode(message, writer);
  if (written === writer) return finish(writer);
  kept = writer;
  return written.finish();
}

/**
 * A writer for one message. `finish` gives it back. A writer that fails half-way is not given back, because it would keep what it
 * holds.
 */
export function takeWriter(): BinaryWriter {
  const writer = kept ?? new BinaryWriter();
  kept = undefined;
  return writer;
}

/** The bytes of a writer from `takeWriter`. Nobody may write to it any more. */
export function finish(writer: BinaryWriter): Uint8Array {
  const bytes = writer.finish();
  if (bytes.length <= keptBytesMax) kept = writer;
  return bytes;
}
