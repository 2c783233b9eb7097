import { expect, test } from 'vitest';
import { accept, decodeVotes, encodeVotes, prepare, votesOn, withVote } from './acceptor.ts';

test('keeps votes on several maps until they are obsolete, in a format that earlier releases can read', () => {
  const next = accept(votesOn(8, []), 5, 'next').state;
  const recovered = prepare(votesOn(8_000_000, []), 6).state;
  const both = withVote(withVote([], recovered, 7), next, 7);
  const text = encodeVotes(both);
  expect(JSON.parse(text)).toMatchObject({ number: 8, promised: 5, accepted: { ballot: 5, map: 'next' } });
  expect(decodeVotes(text)).toEqual(both);
  expect(votesOn(8_000_000, both).promised).toBe(6);
  const later = prepare(votesOn(9, both), 1).state;
  expect(withVote(both, later, 8).map(({ number }) => number)).toEqual([9, 8_000_000]);
});

test('reads votes from an earlier release and rejects corrupt ones', () => {
  const stored = '{"number":4,"promised":7,"accepted":{"ballot":7,"map":"m"}}';
  expect(decodeVotes(stored)).toEqual([{ number: 4, promised: 7, accepted: { ballot: 7, map: 'm' } }]);
  for (const text of ['', 'null', '{}', '{"number":4,"promised":7,"others":[{}]}'])
    expect(decodeVotes(text)).toBeUndefined();
});
