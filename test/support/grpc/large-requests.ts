/** Encodes requests that the generated encoders would need too much memory for. */

import { type DescField, type DescMessage, ScalarType } from '@bufbuild/protobuf';
import { BinaryWriter, WireType } from '@bufbuild/protobuf/wire';

/** Encodes a field that holds bytes, a string or a message. */
export function field(number: number, ...parts: readonly (string | Uint8Array)[]): Buffer {
  const body = Buffer.concat(parts.map((part) => (typeof part === 'string' ? Buffer.from(part) : part)));
  return Buffer.concat([
    new BinaryWriter().tag(number, WireType.LengthDelimited).uint32(body.length).finish(),
    body,
  ]);
}

export function isList({ fieldKind }: DescField): boolean {
  return fieldKind === 'list' || fieldKind === 'map';
}

/** Returns the path to every list and map that a message can contain. Without `entersMaps`, it skips those in the values of maps. */
export function listsOf(
  message: DescMessage | undefined,
  entersMaps = false,
  parents: readonly DescField[] = [],
): DescField[][] {
  return (message?.fields ?? []).flatMap((each) => {
    const path = [...parents, each];
    // A recursive field is listed once more, within itself.
    if (parents.includes(each)) return entersMaps && isList(each) ? [path] : [];
    const inner = each.fieldKind === 'map' && !entersMaps ? [] : listsOf(each.message, entersMaps, path);
    return isList(each) ? [path, ...inner] : inner;
  });
}

/** Returns a request of about `bytes` that has as many items as possible in the list or map at `path`. */
export function longestRequest(path: readonly DescField[], bytes: number): Buffer {
  return path
    .slice(0, -1)
    .reduceRight((inner, { number }) => field(number, inner), itemsOf(path.at(-1) as DescField, bytes));
}

function itemsOf({ number, fieldKind, message, scalar }: DescField, bytes: number): Buffer {
  const isText = scalar === ScalarType.STRING || scalar === ScalarType.BYTES;
  if (fieldKind === 'list' && message === undefined && !isText) return field(number, Buffer.alloc(bytes, 1));
  const item = fieldKind === 'map' ? field(number, field(1, 'name')) : field(number, isText ? 'a' : '');
  const items = Buffer.alloc(bytes - (bytes % item.length), item);
  // The entries of a map need different names.
  if (fieldKind === 'map')
    for (let end = item.length; end <= items.length; end += item.length)
      items.write((end / item.length).toString(36).padStart(4, '_'), end - 4, 4, 'latin1');
  return items;
}
