import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { Admission } from './admission.ts';

test('requests and responses share the byte budget, and a lone one always fits', () => {
  const admission = new Admission({ env: new FakeEnv() }, { requestsInFlightMax: 10, bytesInFlightMax: 100 });
  expect(admission.enter(500)).toBe(true);
  expect(admission.enter(1)).toBe(false);
  admission.leave(500);
  expect(admission.hasRoomFor(500)).toBe(true);
  admission.hold(60);
  expect(admission.tight).toBe(true);
  expect(admission.hasRoomFor(41)).toBe(false);
  expect(admission.hasRoomFor(40)).toBe(true);
  expect(admission.enter(41)).toBe(false);
  expect(admission.enter(40)).toBe(true);
  admission.release(60);
  expect([admission.requests, admission.bytes, admission.tight]).toEqual([1, 40, false]);
});

test('renewals have a limited reserve, which takes no room from other requests', () => {
  const admission = new Admission({ env: new FakeEnv() }, { requestsInFlightMax: 4, bytesInFlightMax: 100 });
  expect([admission.enterReserve(), admission.enterReserve()]).toEqual([true, false]);
  expect(Array.from({ length: 5 }, () => admission.enter(25))).toEqual([true, true, true, true, false]);
  admission.leaveReserve();
  expect([admission.enter(0), admission.enterReserve(), admission.requests]).toEqual([false, true, 5]);
});

test('the reserve closes if unread responses pile up', () => {
  const bytesInFlightMax = 64 * 2 ** 20;
  const admission = new Admission({ env: new FakeEnv() }, { requestsInFlightMax: 100, bytesInFlightMax });
  admission.hold(bytesInFlightMax);
  expect([admission.enter(1), admission.enterReserve()]).toEqual([false, true]);
  admission.hold(5 * 2 ** 20);
  expect(admission.enterReserve()).toBe(false);
});

test('resumes waiters in order, and only when there is capacity', () => {
  const admission = new Admission({ env: new FakeEnv() }, { requestsInFlightMax: 2, bytesInFlightMax: 1000 });
  admission.enter(1);
  admission.enter(1);
  const order: number[] = [];
  let woken = 0;
  for (let i = 0; i < 100; i++) {
    const resume = (): void => {
      woken++;
      if (admission.enter(1)) order.push(i);
      else admission.onRoom(resume);
    };
    admission.onRoom(resume);
  }
  for (let i = 0; i < 100; i++) admission.leave(1);
  expect(order).toEqual(Array.from({ length: 100 }, (_, i) => i));
  expect(woken).toBe(100);
});

test('retries an oversized waiter once all requests have finished', () => {
  const admission = new Admission({ env: new FakeEnv() }, { requestsInFlightMax: 10, bytesInFlightMax: 100 });
  admission.hold(50);
  admission.enter(50);
  let entered = false;
  const resume = (): void => {
    entered = admission.enter(90);
    if (!entered) admission.onRoom(resume);
  };
  resume();
  admission.leave(50);
  expect(entered).toBe(false);
  admission.release(50);
  expect(entered).toBe(true);
});

test('estimates the response size from the mean of recent responses', () => {
  const admission = new Admission({ env: new FakeEnv() }, { requestsInFlightMax: 10, bytesInFlightMax: 100 });
  expect(admission.expectedResponseBytes).toBe(0);
  for (let i = 0; i < 200; i++) admission.answered(1000);
  expect(admission.expectedResponseBytes).toBeCloseTo(1000, 0);
  admission.answered(17_000);
  expect(admission.expectedResponseBytes).toBeCloseTo(2000, 0);
});

test('fault injection never rejects a lone request, which would strand the waiters', () => {
  const env = new FakeEnv();
  const admission = new Admission({ env }, { requestsInFlightMax: 10, bytesInFlightMax: 100 });
  env.rarePaths.add('admission-refuses');
  expect([admission.enter(1), admission.enter(1)]).toEqual([true, false]);
  let entered = false;
  admission.onRoom(() => {
    entered = admission.enter(1);
  });
  admission.leave(1);
  expect(entered).toBe(true);
});

test('fractional size estimates leave no bytes reserved', () => {
  const admission = new Admission(
    { env: new FakeEnv() },
    { requestsInFlightMax: 10, bytesInFlightMax: 1000 },
  );
  const reserved: number[] = [];
  for (const bytes of [100, 33, 7, 19, 3]) {
    admission.answered(bytes);
    reserved.push(10 + admission.expectedResponseBytes);
    expect(admission.enter(reserved.at(-1) as number)).toBe(true);
  }
  for (const bytes of reserved) admission.leave(bytes);
  expect(admission.bytes).toBe(0);
});

test('a connection that does not read leaves limited headroom for the others', () => {
  const mib = 2 ** 20;
  const admission = new Admission(
    { env: new FakeEnv() },
    { requestsInFlightMax: 10, bytesInFlightMax: 16 * mib },
  );
  const [paused, other] = [{}, {}];
  const roomOf = (connection: object): boolean[] => [
    !admission.isFlooded(0, connection),
    admission.hasRoomFor(mib, connection),
    admission.enter(0, connection),
  ];
  admission.hold(17 * mib, paused);
  expect(roomOf(paused)).toEqual([false, false, false]);
  expect(roomOf(other)).toEqual([true, true, true]);
  admission.hold(4 * mib, {});
  expect(roomOf(other)).toEqual([false, true, true]);
  admission.hold(4 * mib, {});
  expect(roomOf(other)).toEqual([false, false, false]);
  admission.release(17 * mib, paused);
  admission.hold(9 * mib, {});
  expect(roomOf(paused)).toEqual([true, true, true]);
});

test('a waiter does not stay behind one whose connection does not read', () => {
  const admission = new Admission({ env: new FakeEnv() }, { requestsInFlightMax: 10, bytesInFlightMax: 100 });
  const connections = { paused: {}, other: {} };
  admission.hold(100, connections.paused);
  admission.hold(10, connections.other);
  const entered: string[] = [];
  for (const [name, connection] of Object.entries(connections)) {
    const resume = (): void => {
      if (admission.enter(1, connection)) entered.push(name);
      else admission.onRoom(resume, connection);
    };
    resume();
  }
  expect(entered).toEqual([]);
  admission.release(10, connections.other);
  expect(entered).toEqual(['other']);
});
