import type { BinaryWriter } from '@bufbuild/protobuf/wire';
import { expect, test } from 'vitest';
import * as peer from '../gen/kindred/peer/v1/peer.ts';
import { encodeFrame } from './frame-writer.ts';

test('both passes have every method that the generated encoders call', () => {
  // A joining node sends its WaitRequest with the runtime's writer.
  const encoders = Object.values(peer).flatMap((type) =>
    typeof type === 'object' && 'encode' in type && type !== peer.WaitRequest ? [String(type.encode)] : [],
  );
  const calls = encoders.join('\n').matchAll(/writer(?:\.uint32\(\d+\))?\.(\w+)\(/g);
  const methods = new Set(Array.from(calls, ([, method]) => method as string));
  expect(methods).toContain('string');
  const check = (_message: undefined, writer: BinaryWriter): void => {
    expect([...methods].filter((method) => !(method in writer))).toEqual([]);
  };
  encodeFrame({ encode: check }, undefined);
});

test('a failed encoding does not corrupt the next frame', () => {
  const entry = { key: Uint8Array.of(1), record: new Uint8Array(200) };
  const broken = { entries: [entry, { ...entry, record: null as never }], more: false };
  expect(() => encodeFrame(peer.RecordRange, broken)).toThrow(TypeError);
  const range = { entries: [entry], more: true };
  expect(encodeFrame(peer.RecordRange, range)).toEqual(peer.RecordRange.encode(range).finish());
});
