import { beforeEach, expect, test, vi } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { Admission } from './admission.ts';
import { handlerParts } from './handlers/handler-parts.ts';
import { type RequestHolder, RequestMemory } from './request-memory.ts';
import { Upload } from './upload.ts';

let env: FakeEnv;
let memory: RequestMemory;
let events: string[];

beforeEach(() => {
  env = new FakeEnv();
  memory = new RequestMemory(env, 100, { countGarbage() {}, prepareToReceive() {} });
  events = [];
});

function uploadOf(name: string, connection: object = {}): Upload {
  const upload: Upload = new Upload(
    memory,
    {
      connection,
      granted: () => void events.push(`${name} granted`),
      evict() {
        events.push(`${name} evicted`);
        upload.release();
      },
    },
    0,
  );
  return upload;
}

test('evicts the buffer that has been silent for the longest time', () => {
  const [first, second, third] = [uploadOf('first'), uploadOf('second'), uploadOf('third')];
  first.holds(40);
  second.holds(40);
  first.holds(50);
  third.holds(40);
  expect(events).toEqual(['second evicted']);
});

test.for([
  { limitMib: 16, collections: 15 },
  { limitMib: 64, collections: 0 },
])(
  'with $limitMib MiB in flight, evicting 250 MiB of small buffers forces $collections garbage collections',
  ({ limitMib, collections }) => {
    const collectGarbage = vi.fn();
    const collecting = Object.assign(env, { collectGarbage });
    const limits = { requestsInFlightMax: 10, bytesInFlightMax: limitMib * 2 ** 20 };
    const admission = new Admission({ env: collecting }, limits);
    ({ memory } = handlerParts(
      { env: collecting, admission, reportIncident: () => 'incident', rejected: () => {} },
      {
        connectionsMax: 100,
        headerBytesMax: 8192,
        queueMsMax: 40,
        requestMs: 5_000,
        requestMsMax: 10_000,
        deadlineMarginMs: 20,
      },
    ));
    for (let count = 0; count < 4_000; count++) {
      const finished = uploadOf('finished');
      finished.holds(65_536);
      finished.release();
    }
    expect(collectGarbage).not.toHaveBeenCalled();
    while (events.length < 4_000) uploadOf('unfinished').holds(65_536);
    expect(collectGarbage).toHaveBeenCalledTimes(collections);
  },
);

test.for([
  { limitMib: 16, uploadMib: 5, limits: [[32 * 2 ** 20], [32 * 2 ** 20]] },
  { limitMib: 16, uploadMib: 0.5, limits: [] },
  { limitMib: 64, uploadMib: 5, limits: [] },
])(
  'with $limitMib MiB in flight, uploads of $uploadMib MiB limit the growth of buffers $limits.length times',
  ({ limitMib, uploadMib, limits }) => {
    const limitBufferGrowth = vi.fn();
    const admission = new Admission(
      { env: Object.assign(env, { limitBufferGrowth }) },
      { requestsInFlightMax: 10, bytesInFlightMax: limitMib * 2 ** 20 },
    );
    memory = new RequestMemory(env, 100, admission);
    const [first, second] = [uploadOf('first'), uploadOf('second')];
    expect([first, second].map((upload) => upload.reserve(uploadMib * 2 ** 20))).toEqual([true, false]);
    first.release();
    env.advance(1);
    expect(limitBufferGrowth.mock.calls).toEqual(limits);
  },
);

test('connections take turns at reservations, and a canceled one is skipped', () => {
  const busy = {};
  const uploads = [...['a', 'b', 'c', 'd'].map((name) => uploadOf(name, busy)), uploadOf('other')];
  expect(uploads.map((upload) => upload.reserve(500))).toEqual([true, false, false, false, false]);
  uploads[2]?.release();
  for (const at of [0, 1, 4]) {
    uploads[at]?.release();
    env.advance(1);
  }
  expect(events).toEqual(['b granted', 'other granted', 'd granted']);
});

test('evicts a stalled upload only while another waits, and never one that makes progress', () => {
  const [stalled, slow] = [uploadOf('stalled'), uploadOf('slow')];
  stalled.reserve(50);
  slow.reserve(50);
  env.advance(60_000);
  expect(events).toEqual([]);
  uploadOf('waiting').reserve(10);
  for (let second = 0; second < 10; second++) {
    slow.received(40_000);
    env.advance(1_000);
  }
  expect(events).toEqual(['stalled evicted', 'waiting granted']);
  expect(env.timersPending).toBe(0);
});

test('messages that wait in a stream hold back uploads until they have started', () => {
  const stream: RequestHolder = { connection: {}, evict: () => void events.push('stream evicted') };
  const kept = memory.keep(stream, undefined, 150);
  expect([memory.isBacklogged, uploadOf('upload').reserve(10)]).toEqual([true, false]);
  memory.keep(stream, kept, 50);
  env.advance(1);
  expect([memory.isBacklogged, events]).toEqual([false, ['upload granted']]);
});
