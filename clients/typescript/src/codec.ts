import { parseJson, stringifyJson } from './json.ts';
import { Value, type ValueLike } from './value.ts';

/** Converts between your values and the bytes that Kindred stores. */
export interface Codec<T> {
  encode(value: T): ValueLike;
  /** Throws if the stored value is invalid. This is the place to validate it against a schema. */
  decode(stored: Value): T;
}

const utf8 = new TextDecoder('utf-8', { fatal: true });

/** Returns the default codec, which stores JSON. It doesn't check that a stored value matches `T`. */
export function jsonCodec<T>(): Codec<T> {
  return {
    encode: (value) => new Value(stringifyJson(value), { contentType: 'application/json' }),
    decode: ({ data }) => parseJson(utf8.decode(data)) as T,
  };
}
