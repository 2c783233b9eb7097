import { expect, test } from 'vitest';
import { Hello } from '../gen/kindred/peer/v1/peer.ts';
import { StoreWitness } from './store-witness.ts';

function hello(generation: number, openedAtMark: number, replicaId = 7): Hello {
  return Hello.fromPartial({ nodeId: 'n5', replicaId, generation, openedAtMark });
}

test('detects a rollback when a store opens below its reported watermark', () => {
  const witness = new StoreWitness();
  expect(witness.setBack(hello(1, 1_000_000))).toBeUndefined();
  witness.heard(hello(1, 1_000_000), 9_000_000);
  expect(witness.setBack(hello(2, 5_000_000))).toContain('rolled back: it opened about 4 s behind');
  expect(witness.setBack(hello(2, 5_000_000))).toContain('rolled back');
  // A different store on the same node is unaffected.
  expect(witness.setBack(hello(3, 0, 8))).toBeUndefined();
});

test('accepts a store that reopens with its reported watermark', () => {
  const witness = new StoreWitness();
  for (let life = 1; life <= 40; life++) {
    expect(witness.setBack(hello(life, life * 1_000_000))).toBeUndefined();
    witness.heard(hello(life, 0), life * 1_000_000 + 900_000);
  }
});

test('a late handshake from a dead process does not implicate the running one', () => {
  const witness = new StoreWitness();
  expect(witness.setBack(hello(10, 17_000_000))).toBeUndefined();
  witness.heard(hello(10, 17_000_000), 18_000_000);
  // This handshake comes from the previous process, which can't receive the response.
  witness.setBack(hello(9, 16_000_000));
  expect(witness.setBack(hello(10, 17_000_000))).toBeUndefined();
  witness.heard(hello(10, 17_000_000), 19_000_000);
  expect(witness.setBack(hello(11, 18_500_000))).toContain('rolled back');
});

test('tracks a limited number of processes per store', () => {
  const witness = new StoreWitness();
  for (let life = 1; life <= 5_000; life++) expect(witness.setBack(hello(life, 7))).toBeUndefined();
  witness.heard(hello(5_000, 7), 9_000_000);
  expect(witness.setBack(hello(5_001, 7))).toContain('rolled back');
  // This process was evicted, so it's checked again. That is harmless, because it's dead and can't receive the rejection.
  expect(witness.setBack(hello(1, 7))).toContain('rolled back');
});
