import { isDeepStrictEqual } from 'node:util';
import { MergedValue } from '../gen/kindred/v1/types.ts';

/** Recovers fields named `__proto__`. The protobuf decoder assigns fields by name, so such a field becomes the map's prototype. */
export function withOwnFields(value: MergedValue): MergedValue {
  const fields = Object.entries(value.fields);
  const prototype: unknown = Object.getPrototypeOf(value.fields);
  if (prototype !== null && prototype !== Object.prototype)
    fields.push(['__proto__', prototype as MergedValue]);
  return {
    ...value,
    fields: Object.fromEntries(fields.map(([name, field]) => [name, withOwnFields(field)])),
  };
}

/**
 * Compares two values. The comparison ignores field order and any differences that protobuf decoding
 * introduces.
 */
export function isSameValue(a: MergedValue, b: MergedValue): boolean {
  return isDeepStrictEqual(comparable(withOwnFields(a)), comparable(withOwnFields(b)));
}

function comparable(value: MergedValue): unknown {
  const fields = new Map(Object.entries(value.fields).map(([name, field]) => [name, comparable(field)]));
  return [MergedValue.toJSON({ ...value, fields: {} }), fields];
}
