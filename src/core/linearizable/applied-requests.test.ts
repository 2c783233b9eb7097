import { expect, test } from 'vitest';
import {
  findRequest,
  noRequests,
  type RequestFingerprint,
  requestsMax,
  withRequest,
} from './applied-requests.ts';

const markOf = (number: number): RequestFingerprint => ({
  id: Uint8Array.of(number, 0, 0, 0, 0, 0, 0, 1),
  body: number,
});

test('finds a request by its ID, and detects a different request with the same ID', () => {
  const { requests, forgotten } = withRequest(noRequests, markOf(1), 77, requestsMax);
  expect(forgotten).toBeUndefined();
  expect(findRequest(requests, markOf(1))).toEqual({ kind: 'applied', stamp: 77 });
  expect(findRequest(requests, { ...markOf(1), body: 2 })).toEqual({ kind: 'other-body' });
  expect(findRequest(requests, markOf(2))).toEqual({ kind: 'unseen' });
});

test('evicts the oldest request first and returns its version number', () => {
  let requests = noRequests;
  for (let number = 1; number <= requestsMax; number++) {
    const kept = withRequest(requests, markOf(number), 100 + number, requestsMax);
    expect(kept.forgotten).toBeUndefined();
    ({ requests } = kept);
  }
  const next = withRequest(requests, markOf(99), 200, requestsMax);
  expect(next.forgotten).toBe(101);
  expect(next.requests).toHaveLength(requests.length);
  expect(findRequest(next.requests, markOf(1)).kind).toBe('unseen');
  expect(findRequest(next.requests, markOf(2))).toEqual({ kind: 'applied', stamp: 102 });
  expect(findRequest(next.requests, markOf(99))).toEqual({ kind: 'applied', stamp: 200 });
});
