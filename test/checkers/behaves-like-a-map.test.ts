import { expect, test } from 'vitest';
import {
  behavesLikeAMap,
  type MapCall,
  type MapHistory,
  type MapRequest,
  type MapValue,
} from './behaves-like-a-map.ts';

/** Each call takes 10 ms. */
function call(startMs: number, request: MapRequest, result?: MapCall['result']): MapCall {
  return {
    ...request,
    startMs,
    endMs: startMs + 10,
    outcome: 'done',
    result,
  };
}

const put = (atMs: number, value: string, ttlMs = 100) => call(atMs, { kind: 'put', value, ttlMs });
const get = (atMs: number, value?: MapValue) => call(atMs, { kind: 'get' }, value);
const touch = (atMs: number, ttlMs = 1_000, result = true) => call(atMs, { kind: 'touch', ttlMs }, result);
const remove = (atMs: number) => call(atMs, { kind: 'delete' });
const replace = (atMs: number, value: string) => call(atMs, { kind: 'replace', value });
const add = (atMs: number, amount = 1, ttlMs = 100) => call(atMs, { kind: 'add', amount, ttlMs });
const failed = (outcome: MapCall['outcome'], made: MapCall): MapCall => ({ ...made, outcome });
const unknown = (made: MapCall): MapCall => failed('unknown', made);
const retried = (made: MapCall): MapCall => ({ ...made, isRetried: true });
const addMember = (atMs: number) => call(atMs, { kind: 'add', amount: 1, ttlMs: 100, isMember: true });
const seen = (via: 'scan' | 'count' | 'watch', atMs: number, result?: MapCall['result']) =>
  call(atMs, { kind: 'get', via }, result);

/** Every history starts with a put of `a` that expires after 100 ms. */
function symptomOf(calls: readonly MapCall[], more: Partial<MapHistory> = {}): string | undefined {
  const history = { bucket: 'b', key: 'k', policy: 'siblings', lateMs: 0, ...more } as const;
  return behavesLikeAMap({ ...history, calls: [put(0, 'a'), ...calls] })[0]?.message.split('\n')[0];
}

test.each<[string, MapCall[]]>([
  ['a value that expires', [get(20, 'a'), get(120), touch(140, 100, false)]],
  ['a touch that extends the TTL', [touch(20), get(500, 'a'), get(1_100)]],
  ['a touch before an overlapping put', [put(20, 'b'), touch(25), get(500)]],
  ['a touch after an overlapping put', [touch(20), put(25, 'b'), get(500, 'b')]],
  ['a counter that starts over', [add(200), add(220), get(240, 2), add(320), get(340, 1)]],
  ['an unknown write that applies late', [unknown(put(20, 'b')), get(40, 'a'), get(60, 'b')]],
  ['an unknown write that never applies', [unknown(remove(20)), get(40, 'a'), get(500)]],
  [
    'an unknown put that becomes a sibling',
    [unknown(put(20, 'b')), put(40, 'c'), failed('conflict', get(60))],
  ],
  ['an unknown touch that brings a value back', [unknown(touch(20)), get(200), get(300, 'a')]],
  ['reads that agree', [seen('scan', 20, 'a'), seen('count', 40, true), seen('watch', 120)]],
])('accepts %s', (_, calls) => {
  expect(symptomOf(calls)).toBeUndefined();
});

test.each<[string, MapCall[], string]>([
  ['a conflict after two puts', [put(10, 'b'), failed('conflict', get(20))], 'conflict'],
  ['a conflict between touches', [touch(20), failed('conflict', touch(25))], 'conflict'],
  ['a stale read', [put(10, 'b'), get(20, 'a')], 'wrong value'],
  ['a touch that undoes a put', [put(20, 'b'), touch(25), get(40, 'a')], 'wrong value'],
  ['a touch that undoes a delete', [remove(20), touch(25), get(40, 'a')], 'came back'],
  ['a touch that hides a value', [touch(20), get(25)], 'no order'],
  ['a touch that finds nothing', [touch(20, 100, false)], 'missing'],
  ['a touch of an expired value', [touch(200)], 'outlived'],
  ['a touch that fails to shorten the TTL', [touch(20, 10), get(60, 'a')], 'outlived'],
  ['an update that undoes a touch', [touch(20), replace(40, 'b'), get(500)], 'missing'],
  ['reads that go back', [{ ...put(20, 'b'), endMs: 90 }, get(30, 'b'), get(50, 'a')], 'no order'],
  ['a rejected write that is read', [failed('not-applied', put(20, 'b')), get(40, 'b')], 'wrong value'],
  ['a value that a wrong clock hides', [get(20), get(40, 'a')], 'missing'],
  ['a watch that reports a live value as deleted', [seen('watch', 20)], 'missing'],
  ['a count of an expired value', [seen('count', 200, true)], 'outlived'],
  ['a count of a deleted value', [remove(20), seen('count', 40, true)], 'came back'],
  ['a stale scan', [put(10, 'b'), seen('scan', 20, 'a')], 'wrong value'],
  ['a wrong value after an unknown write', [unknown(put(20, 'b')), get(40, 'c')], 'wrong value'],
  ['an unknown write that is undone', [unknown(put(20, 'b')), get(40, 'b'), get(60, 'a')], 'wrong value'],
  ['an unknown write that is read too early', [get(20, 'b'), unknown(put(40, 'b'))], 'wrong value'],
  ['an unknown touch that causes a conflict', [unknown(touch(20)), failed('conflict', get(40))], 'conflict'],
  [
    'a value that returns after a retried touch found nothing',
    [{ ...retried(touch(20, 9_000, false)), endMs: 1_500 }, get(1_600), get(2_000, 'a')],
    'outlived',
  ],
  ['a retried increment that is lost', [retried(add(200)), get(220)], 'missing'],
  ['a retried increment that counts twice', [retried(add(200)), get(220, 1), get(240, 2)], 'wrong value'],
  ['a retried member that comes back', [retried(addMember(200)), remove(220), get(240, 1)], 'came back'],
  ['an update that misses an overlapping touch', [touch(20), replace(25, 'b'), get(500)], 'missing'],
  ['an increment that counts twice without a retry', [add(200), get(220, 2)], 'wrong value'],
  ['a retried member that counts twice', [retried(addMember(200)), get(220, 2)], 'wrong value'],
  ['a lost increment', [add(200), add(220), get(240, 1)], 'wrong value'],
  ['a lifetime that starts with nothing', [add(200, 0, 9_000), add(220), get(500, 1)], 'outlived'],
])('rejects %s', (_, calls, symptom) => {
  expect(symptomOf(calls)).toContain(symptom);
});

test('a linearizable value may expire late, but never early, and stays expired', () => {
  const linearizable = { policy: 'linearizable', lateMs: 200 } as const;
  expect(symptomOf([get(200, 'a'), get(220)], linearizable)).toBeUndefined();
  expect(symptomOf([get(400, 'a')], linearizable)).toContain('outlived');
  expect(symptomOf([get(80)], linearizable)).toContain('missing');
  expect(symptomOf([get(200), get(220, 'a')], linearizable)).toContain('came back');
});

test('a last-write-wins put must not lose to an earlier one', () => {
  const more = { policy: 'last-write-wins' } as const;
  expect(symptomOf([put(20, 'b'), get(40, 'a')], more)).toBe('a get returned the wrong value');
});
