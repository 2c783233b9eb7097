/**
 * Converts an encoded message to ProtoJSON. The library builds base64 one character at a time, which takes over 40 bytes of heap for
 * each byte of data. The bytes of a large message are therefore encoded here, and the library sees only placeholders.
 */

import { type DescMessage, fromBinary, toJson, toJsonString } from '@bufbuild/protobuf';
import {
  isReflectList,
  isReflectMap,
  isReflectMessage,
  type ReflectMessage,
  reflect,
} from '@bufbuild/protobuf/reflect';
import { bufferOf } from './keys/url-bytes.ts';

/** The member names and array indexes that lead to a value in the JSON. */
type Path = readonly string[];
type Taken = { readonly parent: Path; readonly name: string; readonly bytes: Uint8Array }[];
type Container = Record<string, unknown>;

const smallBytesMax = 4 * 1024;
/** It isn't empty, because JSON omits an empty field. */
const placeholder = new Uint8Array(1);

export function messageJson(schema: DescMessage, encoded: Uint8Array): string {
  const message = fromBinary(schema, encoded);
  if (encoded.length <= smallBytesMax) return toJsonString(schema, message);
  const taken: Taken = [];
  takeBytes(reflect(schema, message, false), [], taken);
  const json = toJson(schema, message);
  for (const { parent, name, bytes } of taken) {
    const container = parent.reduce((at, step) => at[step] as Container, json as Container);
    container[name] = bufferOf(bytes).toString('base64');
  }
  return JSON.stringify(json);
}

function takeBytes(message: ReflectMessage, path: Path, taken: Taken): void {
  /** Returns true if the caller must replace the value with the placeholder. */
  const take = (value: unknown, parent: Path, name: string): boolean => {
    if (isReflectMessage(value)) takeBytes(value, [...parent, name], taken);
    if (!(value instanceof Uint8Array)) return false;
    taken.push({ parent, name, bytes: value });
    return true;
  };
  for (const field of message.fields) {
    if (!message.isSet(field)) continue;
    const value: unknown = message.get(field);
    if (isReflectList(value)) {
      const list = [...path, field.jsonName];
      for (const [at, item] of value.entries()) if (take(item, list, `${at}`)) value.set(at, placeholder);
    } else if (isReflectMap(value)) {
      const map = [...path, field.jsonName];
      for (const [key, item] of value.entries()) if (take(item, map, `${key}`)) value.set(key, placeholder);
    } else if (take(value, path, field.jsonName)) message.set(field, placeholder);
  }
}
