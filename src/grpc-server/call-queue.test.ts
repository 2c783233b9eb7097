/** Tests call scheduling with a fake clock. For tests over sockets, see `server.test.ts`. */

import type { StatusObject } from '@grpc/grpc-js';
import { beforeEach, expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { Admission } from './admission.ts';
import type { CallQueue } from './call-queue.ts';
import { handlerParts } from './handlers/handler-parts.ts';
import { unaryHandler } from './handlers/unary-handler.ts';
import type { TakeUnaryCall } from './incoming-call.ts';
import type { Method } from './method.ts';

const text = {
  encode: (message: unknown) => ({ finish: () => Buffer.from(String(message)) }),
  decode: (bytes: Uint8Array) => Buffer.from(bytes).toString(),
};
const method: Method = {
  name: 'Get',
  fullName: 'test.Service/Get',
  writes: false,
  watches: false,
  isRenewal: (request) => String(request).startsWith('renew'),
  alwaysOn: false,
  permission: 'none',
  requestType: text,
  responseType: text,
};

let env: FakeEnv;
/** End-of-tick callbacks. The test runs them one tick at a time, because FakeEnv's ticks take no time. */
let ends: (() => void)[];
let begun: string[];
let take: TakeUnaryCall;
let queue: CallQueue;

beforeEach(() => {
  env = new FakeEnv();
  ends = [];
  begun = [];
  const admission = new Admission({ env }, { requestsInFlightMax: 10_000, bytesInFlightMax: 1e9 });
  const parts = handlerParts(
    {
      env: { ...env, timers: { ...env.timers, endOfTick: (run) => ends.push(run) } },
      admission,
      reportIncident: () => 'incident',
      rejected: () => {},
    },
    {
      connectionsMax: 100,
      headerBytesMax: 8192,
      queueMsMax: 40,
      requestMs: 5_000,
      requestMsMax: 10_000,
      deadlineMarginMs: 20,
    },
  );
  const handler = (request: string): Promise<string> => {
    begun.push(request);
    return Promise.resolve(request);
  };
  queue = parts.queue;
  take = unaryHandler(parts, method, handler);
});

/** Starts a call, and records its status code. */
function call(
  name: string,
  connection: object,
  timeoutMs = Number.POSITIVE_INFINITY,
  failed: (status: StatusObject) => void = () => {},
): { code?: number } {
  const ended: { code?: number } = {};
  const deadlineEpochMs = env.clock.wallMicros() / 1000 + timeoutMs;
  take({
    request: Buffer.from(name),
    connection,
    shown: { authorization: undefined },
    cancelled: false,
    stream: { writableEnded: false, close: () => {} },
    traceparent: undefined,
    tracestate: undefined,
    headerBytes: () => 0,
    isRetry: () => false,
    deadlineEpochMs: () => deadlineEpochMs,
    onceOver: () => {},
    response: () => {
      ended.code = 0;
    },
    fail: (status: StatusObject) => {
      ended.code = status.code;
      failed(status);
    },
  });
  return ended;
}

/** Runs one event-loop iteration that takes `ms`. */
function tick(ms: number): void {
  const due = ends;
  ends = [];
  for (const run of due) run();
  env.stall(ms);
}

test('a busy connection does not starve another connection', () => {
  const greedy = {};
  for (let i = 0; i < 100; i++) call(`greedy ${i}`, greedy);
  call('modest', {});
  tick(0);
  expect(begun.slice(0, 3)).toEqual(['greedy 0', 'modest', 'greedy 1']);
});

test('a storm of watches does not delay requests', () => {
  let watches = 0;
  for (let i = 0; i < 1_000; i++)
    queue.addWatch({ connection: {}, requestBytes: 0, arrivedMs: 0, begin: () => watches++ });
  call('get', {});
  tick(10);
  expect([begun, watches]).toEqual([['get'], 32]);
  while (ends.length > 0) tick(10);
  expect(watches).toBe(1_000);
});

test('a standing queue rejects late calls, but a burst is served', () => {
  const connection = {};
  // In each 10 ms tick, 32 calls start and 60 arrive.
  const calls: { code?: number }[] = [];
  for (let i = 0; i < 100; i++) {
    for (let k = 0; k < 60; k++) calls.push(call(`${i}.${k}`, connection));
    tick(10);
  }
  for (let i = 0; i < 100; i++) tick(10);
  const rejected = calls.flatMap(({ code }, index) => (code === 8 ? [index] : []));
  expect(rejected.length).toBeGreaterThan(1_000);
  // No call is rejected in the first 100 ms.
  expect(Math.min(...rejected)).toBeGreaterThan(60 * 5);
  expect(begun.length + rejected.length).toBe(calls.length);
  // Throughput stays at capacity.
  expect(begun.length).toBeGreaterThan(32 * 100);
  // After the backlog clears, new calls are served normally.
  const later = call('later', connection);
  tick(10);
  expect(begun.at(-1)).toBe('later');
  expect(later.code).not.toBe(8);
});

test('an overloaded node with slow ticks rejects other calls, but no renewals', () => {
  const connection = {};
  const others: { code?: number }[] = [];
  const renewals: { code?: number }[] = [];
  for (let i = 0; i < 20; i++) {
    for (let k = 0; k < 100; k++) others.push(call('get', connection));
    for (let k = 0; k < 60; k++) renewals.push(call('renew', connection));
    tick(400);
  }
  expect(others.filter(({ code }) => code === 8).length).toBeGreaterThan(500);
  expect(begun.filter((name) => name === 'renew')).toHaveLength(renewals.length);
});

test('a flood of renewals is shed, and starves neither other calls nor the renewals of other connections', () => {
  const [greedy, modest] = [{}, {}];
  const flood: { code?: number }[] = [];
  for (let i = 0; i < 60; i++) {
    for (let k = 0; k < 200; k++) flood.push(call('renew greedily', greedy));
    for (let k = 0; k < 30; k++) call('get', modest);
    call('renew', modest);
    tick(100);
  }
  const count = (name: string): number => begun.filter((each) => each === name).length;
  expect([count('get'), count('renew')]).toEqual([30 * 60, 60]);
  const waiting = flood.length - count('renew greedily') - flood.filter(({ code }) => code === 8).length;
  expect(waiting).toBeLessThanOrEqual(11 * 200);
});

test('a queue that is full of large requests accepts a limited number of renewals', () => {
  queue.add({ connection: {}, requestBytes: 1e9, arrivedMs: 0, begin: () => {} }, false);
  expect(call('get', {}).code).toBe(8);
  const renewals = Array.from({ length: 1_100 }, () => call('renew', {}));
  expect(renewals.findIndex(({ code }) => code === 8)).toBe(1_024);
});

test('calls queued during a process pause do not count as overload', () => {
  const alone = call('alone', {});
  env.stall(300);
  tick(0);
  const calls = Array.from({ length: 100 }, (_, i) => call(`of many ${i}`, {}));
  env.stall(130);
  for (let i = 0; i < 4; i++) tick(10);
  expect([alone, ...calls].filter(({ code }) => code === 8)).toEqual([]);
  expect(begun).toHaveLength(101);
});

test('a process pause during a burst does not count as overload', () => {
  const calls = Array.from({ length: 200 }, (_, i) => call(`of many ${i}`, {}));
  // The first calls start, and then the whole process pauses.
  tick(300);
  for (let i = 0; i < 10; i++) tick(2);
  expect(calls.filter(({ code }) => code === 8)).toEqual([]);
  expect(begun).toHaveLength(200);
});

test('a node with spare capacity rejects nothing while catching up after a pause', () => {
  const connection = {};
  // The calls from the pause arrive together. After that, 16 calls arrive and 32 start in each 10 ms tick.
  const calls = Array.from({ length: 1_000 }, (_, i) => call(`pause ${i}`, connection));
  for (let i = 0; i < 100; i++) {
    tick(10);
    for (let k = 0; k < 16; k++) calls.push(call(`${i}.${k}`, connection));
  }
  tick(10);
  expect(calls.filter(({ code }) => code === 8)).toHaveLength(0);
  expect(begun).toHaveLength(calls.length);
});

test('throughput holds up under heavy overload', () => {
  const connection = {};
  // In each 10 ms tick, 32 calls start and ten times as many arrive.
  for (let i = 0; i < 200; i++) {
    for (let k = 0; k < 320; k++) call(`${i}.${k}`, connection);
    tick(10);
  }
  expect(begun.length).toBeGreaterThan(0.98 * 200 * 32);
});

test('identical rejections share a status object and use a small set of retry delays', () => {
  const connection = {};
  const statuses = new Map<StatusObject, number>();
  for (let i = 0; i < 50; i++) {
    for (let k = 0; k < 320; k++) {
      call(`${i}.${k}`, connection, Number.POSITIVE_INFINITY, (status) =>
        statuses.set(status, (statuses.get(status) ?? 0) + 1),
      );
    }
    tick(10);
  }
  expect([...statuses.values()].reduce((sum, count) => sum + count, 0)).toBeGreaterThan(5_000);
  expect(statuses.size).toBe(16);
  const pushbacks = [...statuses.keys()].map(({ metadata }) =>
    Number(metadata.get('grpc-retry-pushback-ms')),
  );
  expect(new Set(pushbacks).size).toBe(16);
  expect(Math.min(...pushbacks)).toBeGreaterThanOrEqual(50);
  expect(Math.max(...pushbacks)).toBeLessThanOrEqual(100);
});

test('does not start a call whose deadline passed in the queue', () => {
  const connection = {};
  for (let i = 0; i < 40; i++) call(`before ${i}`, connection);
  const late = call('late', connection, 5);
  tick(10);
  tick(10);
  expect(begun).toHaveLength(40);
  expect(late.code).toBe(4);
});

test('does not subtract the queuing time from the deadline twice', () => {
  const connection = {};
  for (let i = 0; i < 40; i++) call(`before ${i}`, connection);
  const late = call('late', connection, 150);
  tick(60);
  tick(0);
  expect(begun).toContain('late');
  expect(late.code).not.toBe(4);
});
