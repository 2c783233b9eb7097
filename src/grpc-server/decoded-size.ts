/**
 * Estimates the memory of a message before it is decoded, from the API's descriptors. Two bytes on the wire can become a list item of
 * several hundred bytes, so a limit on the size of a message doesn't limit its memory.
 *
 * The scan must read exactly what the generated decoders read, even in malformed input. Otherwise, a client could hide a list from it.
 */

import { fromBinary } from '@bufbuild/protobuf';
import { BinaryReader, WireType } from '@bufbuild/protobuf/wire';
import {
  type DescriptorProto,
  FileDescriptorSetSchema,
  FieldDescriptorProto_Label as Label,
  FieldDescriptorProto_Type as Type,
} from '@bufbuild/protobuf/wkt';
import { descriptors } from '../gen/descriptors.ts';

export interface DecodedSize {
  /** The memory of the decoded objects, without the bytes of the message. It is incomplete if `excess` is set. */
  readonly bytes: number;
  /** The name of the top-level field in which the size or the number of items passed its limit. */
  readonly excess: string | undefined;
  /** The last top-level field named `options`, as a message of its own. */
  readonly options: Uint8Array | undefined;
  /** True if a field named `retry` is set at any depth, as in the options of a batch's item. */
  readonly hasRetry: boolean;
  /** True if an item of a top-level list has no `request_id` at any depth. */
  readonly hasItemWithoutId: boolean;
}

export interface MessageShape {
  /** The memory of an empty message. */
  bytes: number;
  /** Indexed by field number. */
  readonly fields: (Field | undefined)[];
}

interface Field {
  readonly name: string;
  readonly wireType: WireType;
  readonly isList: boolean;
  /** True if each occurrence counts toward `itemsMax`. */
  readonly isCounted: boolean;
  /** The memory of each occurrence, in addition to that of `shape`. */
  readonly bytes: number;
  readonly shape: MessageShape | undefined;
}

// The sizes of V8's objects on a 64-bit machine.
const objectBytes = 56;
const slotBytes = 8;
/** A list needs several slots for each item while it grows. */
const itemBytes = 24;
const stringBytes = 24;
const viewBytes = 104;
const emptyArrayBufferBytes = 192;
/** No API accepts this many items in the lists of one message, except for set members. Handlers may copy a list before they check it. */
export const itemsMax: number = 100_000;
/** The generated decoders throw at this depth. */
const depthMax = 100;

let shapes: ReadonlyMap<string, MessageShape> | undefined;

/** `name` is the full name of a message, or of a method for its request, as in `kindred.v1.KeyValueService/Get`. */
export function shapeOf(name: string): MessageShape | undefined {
  shapes ??= readShapes();
  return shapes.get(name);
}

/** Stops once the size exceeds `bytesMax`. For a malformed message, returns the size of what the decoder builds before it fails. */
export function decodedSize(shape: MessageShape, message: Uint8Array, bytesMax: number): DecodedSize {
  const reader = new BinaryReader(message);
  let bytes = 0;
  let isTooLong = false;
  let outermost: string | undefined;
  let options: Uint8Array | undefined;
  let hasRetry = false;
  let hasId = false;
  let hasItemWithoutId = false;
  // The reader throws at the same errors as in the decoder, but skipping a field with its help would allocate a view.
  const skip = (wireType: WireType): void => {
    if (wireType === WireType.Varint) while (((message[reader.pos++] ?? 0) & 0x80) !== 0);
    else if (wireType !== WireType.LengthDelimited) reader.skip(wireType);
    else {
      const length = reader.uint32();
      reader.pos += length;
    }
  };
  const scan = ({ bytes: ownBytes, fields }: MessageShape, end: number, depth: number): void => {
    if (depth >= depthMax) throw new RangeError('the message is nested too deeply');
    bytes += ownBytes;
    let items = 0;
    while (reader.pos < end && bytes <= bytesMax && !isTooLong) {
      const start = reader.pos;
      const tag = reader.uint32();
      const wireType: WireType = tag & 7;
      const field = fields[tag >>> 3];
      if (depth === 0) outermost = field?.name;
      if (field?.wireType === wireType) {
        bytes += field.bytes;
        if (field.isCounted && ++items > itemsMax) isTooLong = true;
        if (field.name === 'retry' && message[reader.pos] !== 0) hasRetry = true;
        if (depth === 0) hasId = false;
        else if (field.name === 'request_id') hasId = message[reader.pos] !== 0;
        if (field.shape === undefined) skip(wireType);
        else scan(field.shape, reader.uint32() + reader.pos, depth + 1);
        if (depth === 0 && field.isList && !hasId) hasItemWithoutId = true;
        if (depth === 0 && field.name === 'options') options = message.subarray(start, reader.pos);
      } else if (field?.isList === true && wireType === WireType.LengthDelimited) {
        const packedEnd = reader.uint32() + reader.pos;
        while (reader.pos < packedEnd && reader.pos < reader.len && !isTooLong) {
          bytes += field.bytes;
          isTooLong = ++items > itemsMax;
          skip(field.wireType);
        }
      } else if (wireType === WireType.EndGroup || tag === 0) return;
      else skip(wireType);
    }
  };
  try {
    scan(shape, message.length, 0);
  } catch {
    // The decoder reports the error.
  }
  return {
    bytes,
    excess: bytes > bytesMax || isTooLong ? (outermost ?? 'message') : undefined,
    options,
    hasRetry,
    hasItemWithoutId,
  };
}

function readShapes(): ReadonlyMap<string, MessageShape> {
  const found = new Map<string, MessageShape>();
  const named = (name: string): MessageShape => {
    const shape = found.get(name) ?? { bytes: objectBytes, fields: [] };
    found.set(name, shape);
    return shape;
  };
  const add = (scope: string, { name, field: fields, nestedType, options }: DescriptorProto): void => {
    const shape = named(`${scope}.${name}`);
    // An entry of a map becomes a property instead of an object.
    if (options?.mapEntry === true) shape.bytes = 0;
    for (const { name, number, type, label, typeName } of fields) {
      const isList = label === Label.REPEATED;
      // A decoder fills in an empty default for each list and each bytes field.
      shape.bytes += slotBytes + (isList ? objectBytes : type === Type.BYTES ? emptyArrayBufferBytes : 0);
      shape.fields[number] = {
        name,
        isList,
        isCounted: isList && type !== Type.BYTES,
        wireType: wireTypeOf(type),
        bytes:
          (isList ? itemBytes : 0) +
          (type === Type.BYTES ? viewBytes : type === Type.STRING ? stringBytes : 0),
        shape: type === Type.MESSAGE ? named(typeName.slice(1)) : undefined,
      };
    }
    for (const nested of nestedType) add(`${scope}.${name}`, nested);
  };
  for (const file of fromBinary(FileDescriptorSetSchema, descriptors).file) {
    for (const message of file.messageType) add(file.package, message);
    for (const { name, method: methods } of file.service)
      for (const method of methods)
        found.set(`${file.package}.${name}/${method.name}`, named(method.inputType.slice(1)));
  }
  return found;
}

function wireTypeOf(type: Type): WireType {
  if (type === Type.MESSAGE || type === Type.STRING || type === Type.BYTES) return WireType.LengthDelimited;
  if (type === Type.DOUBLE || type === Type.FIXED64 || type === Type.SFIXED64) return WireType.Bit64;
  if (type === Type.FLOAT || type === Type.FIXED32 || type === Type.SFIXED32) return WireType.Bit32;
  return WireType.Varint;
}
