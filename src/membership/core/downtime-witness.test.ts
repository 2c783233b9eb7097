import { expect, test } from 'vitest';
import { DowntimeWitness } from './downtime-witness.ts';

const store = { nodeId: 'n2', replicaId: 7 };

function witnessOf(storedMs: number, nowMs: number): DowntimeWitness {
  const witness = new DowntimeWitness();
  witness.heard(store, { storedMs, nowMs }, true, 0);
  return witness;
}

test('reports nothing about a store that keeps running, or about its replacement', () => {
  const witness = witnessOf(900, 1_000);
  expect(witness.heard(store, { storedMs: 900, nowMs: 1_500 }, true, 600)).toBeUndefined();
  expect(witness.heard({ ...store, replicaId: 8 }, { storedMs: 0, nowMs: 0 }, true, 9_000)).toBeUndefined();
});

test('advances the last reading before a stop, less the drift, and repeats it only in handshakes', () => {
  const witness = witnessOf(900, 1_000);
  const heard = (nowMs: number, isHandshake: boolean) =>
    witness.heard(store, { storedMs: 0, nowMs }, isHandshake, 9_000 + nowMs);
  expect(heard(1_000, false)).toEqual({ storedMs: 900, nowMs: 10_990 });
  expect(heard(1_500, false)).toBeUndefined();
  expect(heard(2_000, true)).toEqual({ storedMs: 900, nowMs: 11_989 });
});
