import { beforeEach, expect, test } from 'vitest';
import { contextTokens } from '../../test/support/context-tokens.ts';
import { type ClientPort, type Clients, failureOf } from '../../test/support/grpc/client-port.ts';
import { portForTest } from '../../test/support/grpc/connected-port.ts';
import { dataOf, key, text } from '../../test/support/services/key-value.ts';
import type { Version, VersionedRecord } from '../core/causality/record.ts';
import { replicaId } from '../core/identity.ts';
import { recordKeyOf } from '../core/layout/record-key.ts';
import { ConflictMode } from '../gen/kindred/v1/types.ts';
import { timestampOf } from '../grpc-server/protobuf-time.ts';
import { getResponseOf, latestOf, readStateOf, versionMessage } from './read-response.ts';
import { encodeValue } from './stored-value.ts';

let port: ClientPort;
let clients: Clients;

beforeEach(async () => {
  ({ port, clients } = await portForTest());
});

test('returns a context for a key that was never written', async () => {
  const got = await clients.keyValue.get({ key });
  expect(got.state).toBe(3);
  expect(got.context.length).toBeGreaterThan(0);
  await clients.keyValue.put({ key, value: text('x'), causality: { $case: 'context', value: got.context } });
  expect((await clients.keyValue.get({ key })).state).toBe(1);
});

test('returns concurrent writes as siblings, and a put with the context resolves them', async () => {
  const { keyValue } = clients;
  const before = await keyValue.get({ key });
  const causality = { $case: 'context', value: before.context } as const;
  await keyValue.put({ key, value: text('left'), causality });
  await keyValue.put({ key, value: text('right'), causality });
  const got = await keyValue.get({ key });
  expect(got.state).toBe(2);
  expect(dataOf(got.versions).sort()).toEqual(['left', 'right']);

  const latest = await keyValue.get({ key, options: { onConflict: ConflictMode.CONFLICT_MODE_PICK_LATEST } });
  expect(latest.state).toBe(1);
  expect(dataOf(latest.versions)).toEqual(['right']);
  expect(latest.context).toEqual(got.context);

  const failure = await failureOf((options) =>
    keyValue.get({ key, options: { onConflict: ConflictMode.CONFLICT_MODE_FAIL } }, options),
  );
  expect(failure).toMatchObject({ code: 9, detail: { reason: 6, writeOutcome: 0, safeToRetry: true } });
  expect(failure.detail?.context).toEqual(got.context);

  await keyValue.put({ key, value: text('both'), causality: { $case: 'context', value: got.context } });
  expect(dataOf((await keyValue.get({ key })).versions)).toEqual(['both']);
});

test('omit_data leaves the rest of the response unchanged', async () => {
  await clients.keyValue.put({ key, value: { ...text('data'), contentType: 'text/plain' } });
  const got = await clients.keyValue.get({ key, options: { omitData: true } });
  expect(got.versions[0]?.body).toMatchObject({
    $case: 'value',
    value: { data: new Uint8Array(0), contentType: 'text/plain' },
  });
});

test('the response covers min_context, or the read fails', async () => {
  const put = await clients.keyValue.put({ key, value: text('x') });
  await clients.keyValue.get({ key, options: { minContext: put.context } });
  port.coordination.records.clear();
  const failure = await failureOf((options) =>
    clients.keyValue.get({ key, options: { minContext: put.context } }, options),
  );
  expect(failure).toMatchObject({
    code: 14,
    detail: { reason: 4, safeToRetry: true, required: 1, alive: 3 },
  });
});

const recordKey = recordKeyOf('default', Buffer.from('k'));
const now = 1000;

function version(counter: number, body: 'live' | 'deleted' | 'expired', writtenAt = counter): Version {
  return {
    dot: { replica: replicaId(counter), epoch: 1, counter: 1 },
    clock: [],
    value:
      body === 'deleted'
        ? undefined
        : encodeValue({ data: Buffer.from([counter]), contentType: '', metadata: {} }),
    writtenAt,
    expiresAt: body === 'expired' ? now : undefined,
    requestId: undefined,
  };
}

function record(...versions: Version[]): VersionedRecord {
  return { clock: versions.map(({ dot }) => dot), versions };
}

test.each([
  [undefined, 'absent'],
  [record(), 'absent'],
  [record(version(1, 'live')), 'found'],
  [record(version(1, 'deleted')), 'absent'],
  [record(version(1, 'expired')), 'absent'],
  [record(version(1, 'deleted'), version(2, 'expired')), 'absent'],
  [record(version(1, 'live'), version(2, 'live')), 'conflict'],
  [record(version(1, 'live'), version(2, 'deleted')), 'conflict'],
  [record(version(1, 'expired'), version(2, 'live')), 'conflict'],
] as const)('the state of %j is %s', (held, state) => {
  expect(readStateOf(held, now).kind).toBe(state);
});

test('picks the most recently written live version', () => {
  const versions = [version(1, 'live', 50), version(2, 'live', 40), version(3, 'deleted', 60)];
  expect(latestOf(versions, now)?.dot.replica).toBe(1);
  expect(latestOf([version(1, 'live', 5), version(2, 'live', 5)], now)?.dot.replica).toBe(2);
  expect(latestOf([version(3, 'deleted')], now)).toBeUndefined();
});

test('an expired version appears as deleted and keeps its dot and time', () => {
  const shown = versionMessage(version(4, 'expired'), now, false);
  expect(shown.body).toEqual({ $case: 'deleted', value: {} });
  expect(shown.dot).toEqual({ replica: 4, epoch: 1, counter: 1 });
  expect(shown.expireTime).toEqual(timestampOf(now));
});

test('every response has a context, which also covers hidden versions', () => {
  const tokens = contextTokens('c');
  const view = { recordKey, nowMicros: now, onConflict: 'pick-latest', omitData: false } as const;
  const held = record(version(1, 'live'), version(2, 'live'), version(3, 'deleted'));
  const response = getResponseOf(held, undefined, view, tokens);
  expect(response.versions).toHaveLength(1);
  expect(tokens.decode(response.context, recordKey, 'context')?.clock).toEqual(held.clock);
  const absent = getResponseOf(undefined, undefined, view, tokens);
  expect(tokens.decode(absent.context, recordKey, 'context')?.clock).toEqual([]);
});
