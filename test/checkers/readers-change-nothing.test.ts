import { expect, test } from 'vitest';
import { type ReaderHistory, readersChangeNothing, type StoredState } from './readers-change-nothing.ts';

function state(key: string, content: string, isLocked = false): StoredState {
  return { bucket: 'b', key, atMs: 0, content, isLocked };
}

const original = state('a', 'v at revision 1');
const clean: ReaderHistory = {
  fixed: new Set(['b/a']),
  owned: new Set(['b/order', 'b/status record 1']),
  stored: [original],
  acceptedWrites: [],
  idConflicts: [],
};

test("replicas may copy a key, and store the records of the owner's transactions", () => {
  const stored = [
    original,
    original,
    state('order', 'x', true),
    state('order', 'y'),
    state('status record 1', 'z'),
  ];
  expect(readersChangeNothing({ ...clean, stored })).toEqual([]);
});

test.each<[string, Partial<ReaderHistory>, RegExp]>([
  ['a new revision', { stored: [original, state('a', 'v at revision 2')] }, /changed from .* 1 to .* 2/],
  ['a lock', { stored: [original, { ...original, isLocked: true }] }, /stored a lock/],
  ['a tombstone for an absent key', { stored: [state('missing', 'a tombstone')] }, /never wrote/],
  ['a receipt', { stored: [state('status record 2', 'z')] }, /never wrote/],
  ['an accepted write', { acceptedWrites: [{ method: 'Put', atMs: 1 }] }, /Put succeeded/],
  ['a used request ID', { idConflicts: [{ caller: 'owner', atMs: 1 }] }, /owner could not use/],
])('reports %s', (_, change, message) => {
  expect(readersChangeNothing({ ...clean, ...change })).toMatchObject([
    { checker: 'readers-change-nothing', message: expect.stringMatching(message) },
  ]);
});
