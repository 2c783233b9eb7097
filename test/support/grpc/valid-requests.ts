/** Encodes requests with long lists whose items are distinct and valid, so that a node can reject them only for their number. */

import { type DescField, type DescMessage, ScalarType } from '@bufbuild/protobuf';
import { WireType } from '@bufbuild/protobuf/wire';
import { varintLength } from '../../../src/core/binary.ts';
import { field, isList } from './large-requests.ts';

/** A path to a list, and the length of each list on that path. */
export interface Lists {
  readonly path: readonly DescField[];
  readonly lengths: readonly number[];
}

export interface Target {
  readonly bucket: string;
  /** The key of a rewind, and the context from a read of it. */
  readonly rewound: { readonly key: string; readonly context: Uint8Array };
  /** Returns a name that it hasn't returned before. */
  readonly name: () => string;
}

/** Stands for a valid message of the field's type. */
const valid = Symbol('valid');
type Sample = Readonly<Record<string, string | number | Uint8Array | typeof valid>>;

const replica = 7;
const nowhere: Lists = { path: [], lengths: [] };

/** Returns the fields that make a message valid. `index` is the position in the innermost list, and `parent` is the enclosing field. */
function sampleOf(type: string, target: Target, index: number, parent: DescField | undefined): Sample {
  const { bucket, rewound, name } = target;
  switch (type) {
    case 'Key':
      return { bucket, key: name() };
    case 'KeyRange':
      return { bucket, prefix: name() };
    case 'GetRequest':
      return { key: valid };
    case 'GetWriteOutcomeRequest':
      return { key: valid, request_id: name().padEnd(16) };
    case 'BatchGetRequest':
      return { keys: valid };
    case 'ScanRequest':
      return { range: valid };
    case 'PutRequest':
      return { key: valid, value: valid };
    case 'UpdateRequest':
      return { key: valid, changes: valid };
    case 'Value':
      return { data: name() };
    case 'Change':
      return { path: name(), count: 2 };
    case 'Mutation':
      return { put: valid };
    case 'Operation':
      return { id: index, put: valid };
    case 'Check':
      return { key: valid, at_most: valid };
    case 'RewindRequest':
      return { record: valid, context: rewound.context };
    case 'ExportedRecord': {
      const key =
        parent?.name === 'record' ? Buffer.concat([field(1, bucket), field(2, rewound.key)]) : valid;
      return { key, clock: valid, versions: valid };
    }
    case 'VectorClock':
      return { entries: valid };
    case 'Dot':
      return parent?.name === 'entries'
        ? { replica: replica + index, epoch: 1, counter: 2 ** 20 }
        : { replica, epoch: 1, counter: 1 + index };
    case 'ExportedVersion':
      return { version: valid, request_id: name().padEnd(16) };
    case 'Version':
      return { value: valid, dot: valid, written_at: valid };
    case 'Timestamp':
      return { seconds: 1_000_000_000 };
    case 'MergedValue':
      return { count: 2 };
    case 'AccessChange':
      return { identity: valid };
    case 'Role':
    case 'CreateBucketRequest':
      return { name: name() };
    case 'Identity':
      return { name: name(), certificates: name() };
    case 'Grant':
      return { verbs: 1, bucket: name() };
    case 'UpdateBucketRequest':
      return { name: bucket };
    case 'Replacement':
      return { old_id: name(), new_id: name() };
    default:
      return {};
  }
}

export function validRequest(message: DescMessage, lists: Lists, target: Target): Buffer {
  const writer = new RequestWriter(target);
  writer.message(message, lists, 0, undefined);
  return Buffer.from(scratch.subarray(0, writer.end));
}

const scratch = Buffer.alloc(8 * 2 ** 20);

/** Writes into one buffer. A buffer for each item would make the test many times slower than the node. */
class RequestWriter {
  end = 0;
  readonly #target: Target;

  constructor(target: Target) {
    this.#target = target;
  }

  message(message: DescMessage, lists: Lists, index: number, parent: DescField | undefined): void {
    const [next, ...path] = lists.path;
    // The members of a CRDT count together, so a value on the path gets no others.
    const sample =
      next !== undefined && message.name === 'MergedValue'
        ? {}
        : sampleOf(message.name, this.#target, index, parent);
    for (const each of message.fields) {
      const value = sample[each.name];
      if (value === undefined || each === next || (each.oneof !== undefined && each.oneof === next?.oneof))
        continue;
      if (value === valid) this.#value(each.number, each, nowhere, isList(each) ? 0 : index);
      else this.#scalar(each.number, each.scalar, value);
    }
    if (next === undefined) return;
    if (!isList(next)) {
      this.#value(next.number, next, { path, lengths: lists.lengths }, index);
      return;
    }
    const [length = 0, ...lengths] = lists.lengths;
    const inner = { path, lengths };
    for (let at = 0; at < length; at++) {
      if (next.fieldKind === 'list') this.#value(next.number, next, inner, at);
      else
        this.#nested(next.number, () => {
          this.#scalar(1, ScalarType.STRING, this.#target.name());
          this.#value(2, next, inner, at);
        });
    }
  }

  #value(number: number, of: DescField, lists: Lists, index: number): void {
    const { message, scalar } = of;
    const isText = scalar === ScalarType.STRING || scalar === ScalarType.BYTES;
    if (message !== undefined) this.#nested(number, () => this.message(message, lists, index, of));
    // 2 is a valid weight, number of copies, verb and consistency level.
    else this.#scalar(number, scalar, isText ? this.#target.name() : 2);
  }

  #scalar(number: number, scalar: ScalarType | undefined, value: string | number | Uint8Array): void {
    if (typeof value !== 'number') {
      this.#varint(8 * number + WireType.LengthDelimited);
      this.#varint(value.length);
      if (typeof value === 'string') scratch.write(value, this.end, 'latin1');
      else scratch.set(value, this.end);
      this.end += value.length;
    } else if (scalar === ScalarType.FIXED64 || scalar === ScalarType.DOUBLE) {
      this.#varint(8 * number + WireType.Bit64);
      this.end =
        scalar === ScalarType.DOUBLE
          ? scratch.writeDoubleLE(value, this.end)
          : scratch.writeBigUInt64LE(BigInt(value), this.end);
    } else {
      this.#varint(8 * number + WireType.Varint);
      this.#varint(value);
    }
  }

  /** Leaves one byte for the length, and moves the content if the length needs more. */
  #nested(number: number, write: () => void): void {
    this.#varint(8 * number + WireType.LengthDelimited);
    const start = ++this.end;
    write();
    const length = this.end - start;
    const extraBytes = varintLength(length) - 1;
    if (extraBytes > 0) scratch.copyWithin(start + extraBytes, start, this.end);
    this.end = start - 1;
    this.#varint(length);
    this.end += length;
  }

  /** The value must fit in 32 bits. */
  #varint(value: number): void {
    let rest = value;
    for (; rest >= 0x80; rest >>>= 7) scratch[this.end++] = rest | 0x80;
    scratch[this.end++] = rest;
  }
}
