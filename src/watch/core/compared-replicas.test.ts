import { expect, test } from 'vitest';
import { nodeId } from '../../core/identity.ts';
import { ComparedReplicas } from './compared-replicas.ts';

const [a, b] = [nodeId('a'), nodeId('b')];

test('a reader has seen the data of a peer once it has read past the end of the exchange', () => {
  const compared = new ComparedReplicas();
  compared.add({ node: a, begunAtMicros: 1_000, endedAt: 20, place: undefined });
  expect(compared.knownUntil([a, b], 100)).toBeUndefined();
  compared.add({ node: b, begunAtMicros: 2_000, endedAt: 30, place: undefined });
  compared.add({ node: a, begunAtMicros: 3_000, endedAt: 40, place: undefined });
  expect(compared.knownUntil([a, b], 29)).toBeUndefined();
  expect(compared.knownUntil([a, b], 30)).toBe(1_000);
  expect(compared.knownUntil([a, b], 40)).toBe(2_000);
});

test('a watch can fail over to the position that the peer reported', () => {
  const compared = new ComparedReplicas();
  const ended = { node: a, begunAtMicros: 1_000 };
  compared.add({ ...ended, endedAt: 20, place: { log: 7, position: 3 } });
  compared.add({ ...ended, endedAt: 30, place: { log: 7, position: 9 } });
  expect(compared.placesAt([a, b], 29)).toEqual([{ node: a, log: 7, position: 3 }]);
  expect(compared.placesAt([a, b], 30)).toEqual([{ node: a, log: 7, position: 9 }]);
  expect(compared.placesAt([a], 19)).toEqual([]);
});
