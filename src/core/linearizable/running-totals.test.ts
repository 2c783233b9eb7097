import fc from 'fast-check';
import { expect, test } from 'vitest';
import { type Path, valuesOf } from '../crdt/fields.ts';
import { type ContentChange, decodeContent, encodeContent, updateContent } from './key-content.ts';
import { writersMax } from './running-totals.ts';

const visits: Path = [Buffer.from('visits')];
const total = (writer: number, sequence: number, sum: number, path: Path = visits): ContentChange => ({
  ...{ path, type: 'runningTotal', writer, sequence, total: BigInt(sum) },
});

/** A key whose version numbers start at 101. */
class Key {
  value: Uint8Array | undefined;
  #stamp = 100;

  /** Returns the outcome of the update. */
  update(...changes: readonly ContentChange[]): string {
    this.#stamp++;
    const before = { value: this.value, revision: this.#stamp - 1 };
    const updated = updateContent(before, changes, 100, this.#stamp);
    if (updated.kind === 'updated') this.value = updated.content && encodeContent(updated.content);
    return updated.kind;
  }

  get shown(): readonly unknown[] {
    const content = this.value && decodeContent(this.value);
    return content?.kind === 'merged' ? valuesOf(content.fields).map(({ value }) => value) : [];
  }
}

test('a counter adds only the uncounted part of a total', () => {
  const key = new Key();
  expect(key.update(total(0, 0, 0))).toBe('updated');
  expect(key.shown).toEqual([0n]);
  expect(key.update(total(101, 1, 5))).toBe('updated');
  expect(key.update(total(101, 1, 5))).toBe('counted-before');
  expect(key.update(total(101, 1, 6))).toBe('other-total');
  expect(key.update(total(101, 3, 3))).toBe('updated');
  expect(key.update(total(101, 2, 9))).toBe('counted-before');
  key.update({ path: visits, type: 'count', change: 10n });
  expect(key.shown).toEqual([13n]);
  expect(key.update(total(7, 1, 5))).toBe('writer-expired');
});

test('removing the counter removes its totals', () => {
  const key = new Key();
  const other: Path = [Buffer.from('other')];
  key.update(total(0, 0, 0), total(0, 0, 0, other));
  key.update(total(101, 1, 5), total(101, 1, 7, other));
  expect(key.shown).toEqual([7n, 5n]);
  key.update({ path: visits, type: 'remove' });
  expect(key.update(total(101, 2, 6))).toBe('writer-expired');
  expect(key.update(total(101, 2, 8, other))).toBe('updated');
  key.update({ path: other, type: 'remove' });
  expect(key.value).toBeUndefined();
});

test('evicts the least recently active client when the table is full', () => {
  const key = new Key();
  key.update(total(0, 0, 0));
  key.update(total(0, 0, 0));
  const hundred = Array.from({ length: 100 }, () => total(0, 0, 0));
  for (let left = writersMax - 2; left > 0; left -= 100) key.update(...hundred.slice(0, left));
  key.update(total(101, 1, 5));
  key.update(total(0, 0, 0));
  expect(key.update(total(101, 2, 6))).toBe('updated');
  expect(key.update(total(102, 1, 1))).toBe('writer-expired');
  expect(key.shown).toEqual([6n]);
});

test('late, duplicate and reordered totals add up to the sum of the newest ones', () => {
  const messages = fc.array(fc.record({ client: fc.nat(2), sequence: fc.integer({ min: 1, max: 9 }) }));
  fc.assert(
    fc.property(messages, (sent) => {
      const key = new Key();
      for (let client = 0; client < 3; client++) key.update(total(0, 0, 0));
      const newest = [0, 0, 0];
      const sumOf = (client: number, sequence: number): number =>
        sequence === 0 ? 0 : (((client + 2) * sequence ** 2) % 23) - 9;
      for (const { client, sequence } of sent) {
        key.update(total(101 + client, sequence, sumOf(client, sequence)));
        newest[client] = Math.max(newest[client] as number, sequence);
      }
      const sum = newest.reduce((all, sequence, client) => all + sumOf(client, sequence), 0);
      expect(key.shown).toEqual([BigInt(sum)]);
    }),
  );
});

test('the encoding of the rows is stable', () => {
  const key = new Key();
  key.update(total(0, 0, 0));
  key.update(total(101, 2, -1));
  const row = '6500000000000000' + '0200000000000000' + 'ffffffffffffffff';
  // A register without dots, under an empty name: 2 names, type 7, 0 dots, 1 assignment of actor 0 with counter 1, at time 0, of 24 bytes.
  const register = `0206${Buffer.from('visits').toString('hex')}00070001000100` + `18${row}`;
  expect(Buffer.from(key.value as Uint8Array).toString('hex')).toContain(register);
});
