import { create } from '@bufbuild/protobuf';
import { Code, ConnectError } from '@connectrpc/connect';
import { expect, test, vi } from 'vitest';
import { GetResponse_State, ScanResponseSchema } from '../../gen/kindred/v1/kv_pb.ts';
import { type KeyChange, KeyChangeSchema, WatchResponseSchema } from '../../gen/kindred/v1/watch_pb.ts';
import { bytesOf, keyText } from '../../text/bytes.ts';
import { KeyListing, type Levels, pageSize, rootId } from './key-listing.ts';
import { LiveUpdates, maxChangesPerSecond } from './live-updates.ts';

const scope = { bucket: 'b', prefix: new Uint8Array(), group: undefined };
const found = { state: GetResponse_State.FOUND, versions: [{}] };

function change(key: string, isDeleted = false): KeyChange {
  const state = isDeleted ? { state: GetResponse_State.ABSENT } : found;
  return create(KeyChangeSchema, { key: { key: bytesOf(key) }, state });
}

/** Lists `stored`, which the test may change. Names that end with a slash are folders. */
function listingOf(stored: string[]): { keys: KeyListing; limits: number[]; names(): string[] | undefined } {
  let levels: Levels | undefined;
  const limits: number[] = [];
  async function* scan({ limit, resumeToken }: { limit?: bigint; resumeToken?: Uint8Array }) {
    limits.push(Number(limit));
    const after = keyText(resumeToken ?? new Uint8Array());
    const rest = await Promise.resolve(stored.filter((key) => key > after).sort());
    const page = rest.slice(0, Number(limit));
    yield create(ScanResponseSchema, {
      rows: page.map((key) => ({ key: { key: bytesOf(key) }, result: found, folder: key.endsWith('/') })),
      resumeToken: bytesOf(page.at(-1) ?? after),
      done: page.length === rest.length,
    });
  }
  const { signal } = new AbortController();
  const keys = new KeyListing({
    scope,
    delimiter: bytesOf('/'),
    scan,
    signal,
    publish: (next) => (levels = next),
  });
  keys.show([]);
  const names = (): string[] | undefined => {
    const level = levels?.get(rootId);
    return level?.isLoading === false ? level.rows.map(({ key }) => keyText(key)) : undefined;
  };
  return { keys, limits, names };
}

test('changes during a scan take precedence over its rows', async () => {
  const stored = ['a', 'b'];
  const { keys, names } = listingOf(stored);
  stored[0] = 'new';
  keys.apply([change('a', true), change('new')]);
  await expect.poll(names).toEqual(['b', 'new']);
});

test('a change scans again only if it may add or remove a loaded row', async () => {
  const stored = ['a/', 'b'];
  const { keys, limits, names } = listingOf(stored);
  await expect.poll(names).toEqual(stored);
  vi.useFakeTimers();
  keys.apply([change('a/new'), change('b')]);
  vi.runAllTimers();
  vi.useRealTimers();
  expect(limits).toHaveLength(1);
  stored.shift();
  keys.apply([change('a/new', true)]);
  await expect.poll(names).toEqual(['b']);
});

test('a reload keeps the loaded pages, and reads no more than them', async () => {
  const stored = Array.from({ length: 3 * pageSize }, (_, index) => `k${1000 + index}`);
  const { keys, limits, names } = listingOf(stored);
  await expect.poll(names).toEqual(stored.slice(0, pageSize));
  keys.reload();
  // A request for more keys during a reload isn't dropped.
  keys.loadMore(rootId);
  await expect.poll(names).toEqual(stored.slice(0, 2 * pageSize));
  keys.reload();
  await expect.poll(names).toEqual(stored.slice(0, 2 * pageSize));
  expect(limits).toEqual([pageSize, pageSize, pageSize, 2 * pageSize]);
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
