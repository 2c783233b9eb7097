import { expect, test } from 'vitest';
import { atMostOnce, type Sighting, type StubAttempt, type StubRequest } from './at-most-once.ts';

type Sent = number | readonly [sentMs: number, outcome: StubAttempt['outcome']];

/** Each attempt takes 1 ms, and succeeds by default. A touch or update has its number as its TTL. */
function request(action: StubRequest['action'], number: number, ...sent: readonly Sent[]): StubRequest {
  const attempts = sent.map((each): StubAttempt => {
    const [sentMs, outcome] = typeof each === 'number' ? [each, 'done' as const] : each;
    return { node: 'n1', sentMs, returnedMs: sentMs + 1, outcome };
  });
  return {
    action,
    number,
    attempts,
    ttlYears: action === 'touch' || action === 'update' ? number : undefined,
  };
}

function read(sentMs: number, shown: readonly number[], more: Partial<Sighting> = {}): Sighting {
  const counts = new Map(shown.map((number) => [number, shown.filter((other) => other === number).length]));
  return { update: undefined, node: 'n2', sentMs, returnedMs: sentMs + 1, counts, ttlsYears: [], ...more };
}

function problem(requests: StubRequest[], ...sightings: Sighting[]): string | undefined {
  return atMostOnce({ bucket: 'default', key: 'k', requests, sightings })[0]?.message;
}

test('an increment counts once, however many attempts succeed', () => {
  const requests = [request('update', 1, 10, 10, 20)];
  expect(problem(requests, read(30, [1]))).toBeUndefined();
  expect(problem(requests, read(30, [1, 1]))).toMatch(/counts update 1 .* 2 times/);
});

test.each([
  ['put', 'put', [2]],
  ['put', 'delete', []],
  ['update', 'delete', []],
] as const)('a resent %s stays replaced by a later %s', (first, second, right) => {
  const requests = [request(first, 1, 10, 30), request(second, 2, 20)];
  expect(problem(requests, read(40, right))).toBeUndefined();
  expect(problem(requests, read(40, [...right, 1]))).toMatch(/shows \w+ 1 .* had replaced/);
});

test.each(['put', 'update'] as const)('a resent delete leaves a later %s alone', (action) => {
  const later = request(action, 2, 20);
  expect(problem([request('delete', 1, 10, 30), later], read(40, []))).toMatch(/lacks \w+ 2 .*; delete 1/);
  expect(problem([request('delete', 1, [10, 'unknown'], 30), later], read(40, []))).toBeUndefined();
});

test('a put with an unknown outcome may take effect late, unless a read has shown it', () => {
  const requests = [request('put', 1, [10, 'unknown'], 30), request('put', 2, 20)];
  expect(problem(requests, read(40, [1]))).toBeUndefined();
  expect(problem(requests, read(15, [1]), read(40, [1]))).toMatch(/had replaced/);
});

test('a request whose attempts were all rejected has no effect', () => {
  const requests = [request('put', 1, [10, 'not-applied'], 30)];
  expect(problem(requests, read(20, [1]))).toMatch(/no attempt can have applied it/);
  expect(problem(requests, read(40, [1]))).toBeUndefined();
});

test.each([
  ['touch', 3, 1],
  ['put', undefined, 3],
] as const)('a resent touch leaves the expiry of a later %s alone', (action, years, value) => {
  const requests = [request('put', 1, 0), request('touch', 2, 10, 30), request(action, 3, 20)];
  expect(problem(requests, read(40, [value], { ttlsYears: [years] }))).toBeUndefined();
  expect(problem(requests, read(40, [value], { ttlsYears: [2] }))).toMatch(/expiry of touch 2/);
});

test('an update returns itself and every update that was acknowledged before it began', () => {
  const requests = [request('update', 1, 10), request('update', 2, 20), request('update', 3, 20)];
  expect(problem(requests, read(20, [1, 3], { update: 3 }))).toBeUndefined();
  expect(problem(requests, read(20, [3], { update: 3 }))).toMatch(/update 3 .* lacks update 1/);
  expect(problem(requests, read(20, [1], { update: 3 }))).toMatch(/lacks update 3/);
});

test('an update after a delete keeps no expiry of the deleted value', () => {
  const requests = [request('update', 1, 10), request('delete', 2, 20), request('update', 3, 30)];
  expect(problem(requests, read(40, [3], { ttlsYears: [3] }))).toBeUndefined();
  expect(problem(requests, read(40, [3], { ttlsYears: [1] }))).toMatch(/expiry of update 1 .* delete 2/);
  expect(problem(requests, read(40, [3], { ttlsYears: [undefined] }))).toMatch(/no request has set/);
});
