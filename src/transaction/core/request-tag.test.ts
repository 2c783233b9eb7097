import { expect, test } from 'vitest';
import { attemptIdOf, earlierReceipt, type TaggedRequest } from './request-tag.ts';
import { emptyStatus, type Receipt } from './status-record.ts';

const id = Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8);
const random = Number.MAX_SAFE_INTEGER;
const [ann, ben] = [0xfedc_ba98, 0x1234_5678];

function receiptFor(body: number, identityHash?: number): Receipt {
  return { id, body, attemptId: attemptIdOf({ id, body, identityHash }, random), outcome: 0, ageMs: 0 };
}

test.each<[string, Receipt[], Omit<TaggedRequest, 'id'>, number | undefined]>([
  ['a retry', [receiptFor(1, ann)], { body: 1, identityHash: ann }, 1],
  ['a retry by another identity', [receiptFor(1, ann)], { body: 1, identityHash: ben }, 1],
  ['a retry of an attempt without a tag', [receiptFor(1)], { body: 1, identityHash: ann }, 1],
  [
    "a retry behind another identity's receipt",
    [receiptFor(1, ann), receiptFor(2, ben)],
    { body: 2, identityHash: ben },
    2,
  ],
  [
    'an ID that the same identity reuses',
    [receiptFor(1, ann), receiptFor(2, ben)],
    { body: 3, identityHash: ben },
    2,
  ],
  ['an ID that an anonymous caller reuses', [receiptFor(1)], { body: 2 }, 1],
  ["another identity's ID", [receiptFor(1, ann)], { body: 2, identityHash: ben }, undefined],
])('looks up the receipt of %s', (_, receipts, request, body) => {
  expect(earlierReceipt({ ...emptyStatus, receipts }, { id, ...request })?.body).toBe(body);
});

test('a tagged attempt ID is a safe integer that keeps its random high bits', () => {
  const request = { id, body: 0, identityHash: 0xffff_ffff };
  expect([random, 2 ** 20].map((each) => attemptIdOf(request, each))).toEqual([random, 2 ** 21 - 1]);
});
