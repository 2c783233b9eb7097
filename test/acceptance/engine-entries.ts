/** Helpers for writing test keys, values and operations as text. */

import type { EngineOperation } from '../../src/storage/engine.ts';

export async function collect(
  entries: AsyncIterable<readonly [Uint8Array, Uint8Array]>,
): Promise<[number[], number[]][]> {
  const list: [number[], number[]][] = [];
  for await (const [a, b] of entries) list.push([[...a], [...b]]);
  return list;
}

export function plain(read: Uint8Array | undefined): number[] | undefined {
  return read === undefined ? undefined : [...read];
}

export function bytes(content: string): Uint8Array {
  return new TextEncoder().encode(content);
}

export function text(content: Uint8Array | undefined): string {
  return content === undefined ? '(absent)' : new TextDecoder().decode(content);
}

export function put(name: string, content: string): EngineOperation {
  return { kind: 'put', key: bytes(name), value: bytes(content) };
}

export function remove(name: string): EngineOperation {
  return { kind: 'delete', key: bytes(name) };
}
