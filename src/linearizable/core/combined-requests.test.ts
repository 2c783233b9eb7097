import { expect, test } from 'vitest';
import { emptyHistory } from '../../../test/support/fakes/empty-history.ts';
import { stampOf } from '../../core/cluster-map/stamp.ts';
import type { LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import type { AcceptorsCall, Asking } from './key-agreement.ts';
import type { KeyRequest } from './key-request.ts';
import { Leadership } from './leadership.ts';
import { type BlockedRequest, type ServedRequest, serveRequest } from './serve-request.ts';

/** Adds one byte. */
const increment: KeyRequest = {
  condition: undefined,
  change: ({ value }) => ({ value: Uint8Array.of(...(value ?? []), 1), expiresAt: undefined }),
  mark: undefined,
  isRetry: false,
  joins: true,
};

/** Runs many requests on one key. The test supplies the acceptors' responses. */
class HotKey {
  readonly lead = new Leadership(2, [[1, 2, 3]], { requestsMax: 4 });
  history = emptyHistory;
  readonly writes: LinearizableRecord[] = [];
  readonly served: (ServedRequest | BlockedRequest)[] = [];
  readonly #writers: Asking<ServedRequest | BlockedRequest>[] = [];
  #waiting: Asking<ServedRequest | BlockedRequest>[] = [];

  begin(request: KeyRequest): void {
    const key = this.lead.use('k', () => undefined);
    key.latest ??= { ...none };
    this.#goOn(
      serveRequest(this.lead, key, request, { clusterMicros: () => 1, ageMs: () => 0 }, this.history),
      undefined,
    );
  }

  /** Completes the oldest write and wakes the requests that are waiting for it. */
  respondToWrite(shown: readonly [] | undefined): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    this.#goOn(this.#writers.shift() as Asking<ServedRequest | BlockedRequest>, shown);
    for (const steps of waiting) this.#goOn(steps, []);
  }

  endWaits(): void {
    for (const steps of this.#waiting.splice(0)) this.#goOn(steps, undefined);
  }

  #goOn(steps: Asking<ServedRequest | BlockedRequest>, shown: readonly [] | undefined): void {
    const step = steps.next(shown);
    if (step.done === true) {
      this.served.push(step.value);
      return;
    }
    const call: AcceptorsCall = step.value;
    if (call.kind === 'wait') this.#waiting.push(steps);
    else if (call.kind === 'write') {
      this.writes.push(call.record);
      this.#writers.push(steps);
    } else this.#goOn(steps, []);
  }
}

const none: LinearizableRecord = {
  ...{ stamp: 0, revision: 0, writtenAt: 0, expiresAt: undefined, forgotten: 0, value: undefined },
  requests: new Uint8Array(0),
};

const revisions = ({ served }: HotKey): readonly number[] =>
  served.map((each) => (each.kind === 'written' ? each.revision - stampOf(2, 0) : 0));

test('combines waiting updates into one record, each with its own revision', () => {
  const key = new HotKey();
  for (let count = 0; count < 4; count++) key.begin(increment);
  expect(key.writes).toHaveLength(1);
  key.respondToWrite([]);
  expect(key.writes.map(({ value }) => value?.length)).toEqual([1, 4]);
  expect(revisions(key)).toEqual([1]);
  key.respondToWrite([]);
  expect(revisions(key)).toEqual([1, 2, 3, 4]);
  expect(key.writes).toHaveLength(2);
});

test('does not queue more updates than a record can remember', () => {
  const key = new HotKey();
  for (let count = 0; count < 5; count++) key.begin(increment);
  expect(key.writes.map(({ value }) => value?.length)).toEqual([1, 5]);
});

test('rewrites an uncommitted batch on behalf of its requests', () => {
  const key = new HotKey();
  for (let count = 0; count < 3; count++) key.begin(increment);
  key.respondToWrite([]);
  key.respondToWrite(undefined);
  expect(key.served.slice(1)).toEqual([{ kind: 'failed', isSent: true }]);
  expect(key.writes.map(({ value }) => value?.length)).toEqual([1, 3, 3]);
  key.respondToWrite([]);
  expect(key.served.at(-1)).toMatchObject({ kind: 'written', revision: stampOf(2, 3) });
});

test('a request that times out while waiting has written nothing, unless it was batched', () => {
  const key = new HotKey();
  key.begin(increment);
  key.begin(increment);
  key.endWaits();
  expect(key.served).toEqual([{ kind: 'failed', isSent: false }]);
  key.begin(increment);
  key.begin(increment);
  key.respondToWrite([]);
  key.endWaits();
  expect(key.served.slice(1).map(({ kind }) => kind)).toEqual(['written', 'failed']);
  expect(key.served.at(-1)).toEqual({ kind: 'failed', isSent: true });
});

test('an update that cannot be applied fails when it runs on its own', () => {
  const key = new HotKey();
  key.begin(increment);
  key.begin(increment);
  key.begin({ ...increment, change: () => undefined });
  key.begin(increment);
  key.respondToWrite([]);
  expect(key.writes.map(({ value }) => value?.length)).toEqual([1, 3]);
  key.respondToWrite([]);
  expect(key.served.map(({ kind }) => kind).sort()).toEqual(['unchanged', 'written', 'written', 'written']);
});

test('does not combine a retry that another acceptor may still remember', () => {
  const key = new HotKey();
  const record = { ...none, forgotten: 9 };
  const gaps = [{ after: 0, upTo: 9, isExpired: true }];
  key.lead.use('k', () => undefined).latest = record;
  key.history = { has: () => false, show: () => ({ record, history: { found: undefined, gaps } }) };
  key.begin(increment);
  key.begin(increment);
  key.begin({ ...increment, mark: { id: new Uint8Array(8), body: 0 }, isRetry: true });
  key.respondToWrite([]);
  expect(key.writes.map(({ value }) => value?.length)).toEqual([1, 2, 3]);
});
