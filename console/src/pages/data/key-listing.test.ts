import { create } from '@bufbuild/protobuf';
import { Code, ConnectError } from '@connectrpc/connect';
import { expect, test } from 'vitest';
import { GetResponse_State, ScanResponseSchema } from '../../gen/kindred/v1/kv_pb.ts';
import { type KeyChange, KeyChangeSchema, WatchResponseSchema } from '../../gen/kindred/v1/watch_pb.ts';
import { bytesOf, keyText } from '../../text/bytes.ts';
import { KeyListing, type Listing, maxAddedRows } from './key-listing.ts';
import { LiveUpdates, maxChangesPerSecond } from './live-updates.ts';

const scope = { bucket: 'b', prefix: new Uint8Array(), group: undefined };
const found = { state: GetResponse_State.FOUND, versions: [{}] };

function change(key: string, isDeleted = false): KeyChange {
  const state = isDeleted ? { state: GetResponse_State.ABSENT } : found;
  return create(KeyChangeSchema, { key: { key: bytesOf(key) }, state });
}

/** Each scan returns the next list of keys. */
function listingOf(...scans: string[][]): { keys: KeyListing; last(): Listing; names(): string[] } {
  const published: Listing[] = [];
  async function* scan() {
    const rows = (await Promise.resolve(scans.shift()))?.map((key) => ({
      key: { key: bytesOf(key) },
      result: found,
    }));
    yield create(ScanResponseSchema, { rows: rows ?? [], done: true });
  }
  const keys = new KeyListing(scope, scan, new AbortController().signal, (next) => published.push(next));
  const last = (): Listing => published.at(-1) as Listing;
  return { keys, last, names: () => last().rows.map(({ key }) => keyText(key)) };
}

test.for(['loadMore', 'reload'] as const)(
  'changes during %s take precedence over its rows',
  async (method) => {
    const { keys, names } = listingOf(['a', 'b']);
    const loading = keys[method]();
    keys.apply([change('a', true), change('new')]);
    await loading;
    expect(names()).toEqual(['b', 'new']);
  },
);

test('a reload during a scan runs afterward, and drops the keys that are gone', async () => {
  const { keys, names } = listingOf(['a', 'b'], ['b']);
  await Promise.all([keys.loadMore(), keys.reload()]);
  expect(names()).toEqual(['b']);
});

test('adds a bounded number of new keys, and says that there are more', async () => {
  const { keys, last } = listingOf([]);
  const loading = keys.loadMore();
  keys.apply(Array.from({ length: 1000 }, (_, index) => change(`k${index}`)));
  await loading;
  expect(last().rows).toHaveLength(maxAddedRows);
  expect(last().hasUnlistedChanges).toBe(true);
});

test('repeated reloads of a long list do not read more and more keys', async () => {
  const limits: number[] = [];
  async function* scan({ limit }: { limit?: bigint }) {
    limits.push(await Promise.resolve(Number(limit)));
    const row = (_: unknown, index: number) => ({ key: { key: bytesOf(`k${index}`) }, result: found });
    yield create(ScanResponseSchema, { rows: Array.from({ length: Number(limit) }, row) });
  }
  const keys = new KeyListing(scope, scan, new AbortController().signal, () => undefined);
  await keys.loadMore();
  await keys.reload();
  await keys.reload();
  expect(limits).toEqual([100, 100, 100]);
  // A request for more keys during a reload isn't dropped.
  await Promise.all([keys.reload(), keys.loadMore()]);
  expect(limits).toHaveLength(5);
});

type Step = { changes?: KeyChange[]; gap?: boolean; synced?: boolean } | ConnectError;

/** Plays one script for each connection, and records what happens until the watch reaches the given state. */
function eventsUntil(final: string, ...connections: Step[][]): Promise<string[]> {
  const events: string[] = [];
  const stop = new AbortController();
  const { promise, resolve } = Promise.withResolvers<string[]>();
  async function* watch({ resumeToken }: { resumeToken?: Uint8Array }) {
    events.push(resumeToken?.length ? 'resume' : 'start');
    for (const step of await Promise.resolve(connections.shift() ?? [])) {
      if (step instanceof ConnectError) throw step;
      yield create(WatchResponseSchema, { ...step, resumeToken: Uint8Array.of(1) });
    }
  }
  void new LiveUpdates(scope, watch, {
    onChanges: () => events.push('changes'),
    onStale: () => events.push('read'),
    onState(state) {
      events.push(state);
      if (state !== final) return;
      stop.abort();
      resolve(events);
    },
  }).follow(stop.signal);
  return promise;
}

test('resumes after a failure, reads the keys again after a gap, and stops when it is denied', async () => {
  const events = await eventsUntil(
    'stopped',
    [{ synced: true }, new ConnectError('down', Code.Unavailable)],
    [{ synced: true }, { gap: true }, { synced: true }, new ConnectError('no', Code.PermissionDenied)],
  );
  expect(events.join(' ')).toBe('start read live reconnecting resume live connecting read live stopped read');
});

test('reads the keys instead of processing a flood of changes', async () => {
  const changes = Array.from({ length: maxChangesPerSecond + 1 }, () => change('hot'));
  expect(await eventsUntil('throttled', [{ changes }])).toEqual(['start', 'throttled', 'read']);
});
