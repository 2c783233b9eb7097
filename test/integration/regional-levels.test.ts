/**
 * Consistency levels on three nodes in `eu`, three in `us` and one without copies in `ap`. The tests run in order: before, during
 * and after a cut that isolates `us`.
 *
 * @module-tag slow
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createClient } from 'nice-grpc';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { type GetResponse, GetWriteOutcomeResponse_Outcome } from '../../src/gen/kindred/v1/kv.ts';
import { ConsistencyLevel, ErrorReason, type Key } from '../../src/gen/kindred/v1/types.ts';
import { WatchServiceDefinition } from '../../src/gen/kindred/v1/watch.ts';
import { until } from '../support/clusters/real-cluster.ts';
import { type RegionalNodes, startRegionalNodes } from '../support/clusters/regional-nodes.ts';
import { type CommandResult, runCommandLine } from '../support/fakes/scripted-node.ts';
import { type Clients, failureOf } from '../support/grpc/client-port.ts';

const local = { read_level: 'local-quorum', write_level: 'local-quorum' };
const buckets = [
  { name: 'default', copies: { eu: 3, us: 3 }, ...local },
  { name: 'patients', copies: { eu: 3 }, ...local },
  { name: 'locks', copies: { eu: 2, us: 2, ap: 1 }, conflict_policy: 'linearizable' },
];
const atLevel = (value: ConsistencyLevel) => ({ strength: { $case: 'consistency', value } as const });
const eachQuorum = atLevel(ConsistencyLevel.CONSISTENCY_LEVEL_EACH_QUORUM);
const quorum = atLevel(ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM);
let cluster: RegionalNodes;

beforeAll(async () => {
  const timeouts = { request_ms: 60_000, request_ms_max: 60_000 };
  cluster = await startRegionalNodes({ eu: 3, us: 3, ap: 1 }, { buckets, timeouts, http: { api: true } });
});

afterAll(() => cluster?.stop());

const on = (id: string): Clients => cluster.node(id).clients;
const keyOf = (name: string, bucket = 'default'): Key => ({ bucket, key: Buffer.from(name) });

function put(id: string, name: string, text: string, more: object = {}) {
  return on(id).keyValue.put({ key: keyOf(name), value: { data: Buffer.from(text) }, ...more });
}

function textOf({ versions }: GetResponse): string {
  const texts = versions.map(({ body }) =>
    body?.$case === 'value' ? Buffer.from(body.value.data).toString() : '',
  );
  return texts.sort().join('|');
}

async function get(id: string, name: string, options: object = {}): Promise<string> {
  return textOf(await on(id).keyValue.get({ key: keyOf(name), options }));
}

function run(id: string, ...args: string[]): Promise<CommandResult> {
  return runCommandLine(cluster.node(id).address, [...args, '--timeout', '60s']);
}

/** Watches the keys under `w/` until the watch is synced and has reported `wanted`. Returns the last resume token. */
async function watchUntil(
  id: string,
  wanted: string,
  resumeToken: Uint8Array = new Uint8Array(),
): Promise<Uint8Array> {
  const target = { $case: 'range', value: { prefix: Buffer.from('w/') } } as const;
  const watch = createClient(WatchServiceDefinition, on(id).channel);
  let isSynced = resumeToken.length > 0;
  let isReported = false;
  for await (const message of watch.watch({ target, includeCurrent: true, resumeToken })) {
    isSynced = (isSynced && !message.gap) || message.synced;
    isReported ||= message.changes.some(({ key }) => Buffer.from(key?.key ?? []).toString() === wanted);
    if (isSynced && isReported) return message.resumeToken;
  }
  throw new Error('the watch ended');
}

let watchToken: Uint8Array;

describe('with all regions connected', () => {
  test('an EACH_QUORUM write is visible at every quorum level, and an EACH_QUORUM read sees local writes', async () => {
    await put('eu1', 'each', 'v', { options: eachQuorum });
    expect([await get('us2', 'each'), await get('ap1', 'each'), await get('eu3', 'each', quorum)]).toEqual([
      'v',
      'v',
      'v',
    ]);
    await put('us1', 'local', 'v');
    expect(await get('eu2', 'local', eachQuorum)).toBe('v');
  });

  test('a forwarded write keeps the region of the node that the client called', async () => {
    const { report } = await put('ap1', 'forwarded', 'v');
    expect(report?.region).toBe('ap');
    expect(report?.coordinator).not.toBe('ap1');
    expect(report?.acked).toBeGreaterThanOrEqual(4);
    expect(await get('ap1', 'forwarded')).toBe('v');
  });

  test('the placement table lists only local replicas, unless the client asks for all of them', async () => {
    const tableOf = async (id: string, bucket: string, allRegions?: boolean): Promise<string> => {
      const { hash, replication, nodes, homes } = await on(id).topology.getPlacement({ bucket, allRegions });
      expect(homes).toHaveLength(64 * replication);
      return [hash, replication, ...new Set(homes.map((index) => nodes[index]?.id).sort())].join(' ');
    };
    expect(await tableOf('us1', 'default')).toBe('xxh64 3 us1 us2 us3');
    expect(await tableOf('us1', 'patients')).toBe(' 0');
    expect(await tableOf('us1', 'patients', true)).toBe('xxh64 3 eu1 eu2 eu3');
    expect(await tableOf('us1', 'locks')).toBe('xxh64 5 ap1 eu1 eu2 eu3 us1 us2 us3');
    const { replicas } = await on('us1').topology.locate({ key: keyOf('k', 'patients') });
    expect(replicas.map(({ region }) => region)).toEqual(['eu', 'eu', 'eu']);
  });

  test('a watch reports a write from another region', async () => {
    await put('us1', 'w/before', 'v');
    watchToken = await watchUntil('eu1', 'w/before');
  });

  test('a range deletion covers the local writes of every region', async () => {
    await Promise.all([put('eu1', 'd/1', 'v'), put('us1', 'd/2', 'v')]);
    expect((await run('eu2', 'delete', '--prefix', 'd/')).out).toBe('2 keys deleted\n');
    expect([await get('us3', 'd/1'), await get('us3', 'd/2')]).toEqual(['', '']);
  });

  test('a plain export works for ordinary and linearizable buckets', async () => {
    expect((await run('eu1', 'export', '--format', 'csv', '--prefix', 'local')).out).toContain('local,v');
    expect(await run('eu1', 'export', 'locks', '--format', 'csv')).toMatchObject({ code: 0 });
  });
});

describe('during a cut', () => {
  let context: Uint8Array;

  beforeAll(() => cluster.cut('us'));

  test('both sides stay ready, and each sees its own local writes', async () => {
    for (const region of ['eu', 'us']) {
      expect(cluster.node(`${region}1`).node.unreadyReason).toBeUndefined();
      ({ context } = await put(`${region}1`, 'both', region));
      expect(await get(`${region}3`, 'both')).toBe(region);
    }
    expect(cluster.node('ap1').node.unreadyReason).toContain('us1, us2, us3 cannot be reached');
  });

  test('levels that need the other region fail, and the error names it', async () => {
    const failure = await failureOf((call) =>
      on('eu1').keyValue.get({ key: keyOf('both'), options: eachQuorum }, call),
    );
    expect(failure.detail).toMatchObject({
      reason: ErrorReason.ERROR_REASON_NOT_ENOUGH_REPLICAS,
      region: 'us',
    });
    expect(failure.details).toContain('requires 2 replicas in region us, but the key has 0 available there');
    await expect(get('eu1', 'both', quorum)).rejects.toThrow(
      'requires 4 replicas, but the key has 3 available',
    );
    const response = await fetch(
      `${cluster.node('us1').httpOrigin}/v1/buckets/default/keys/k?level=each-quorum`,
      { method: 'PUT', body: 'v' },
    );
    expect(await response.json()).toMatchObject({ status: 503, outcome: 'not_applied', region: 'eu' });
    expect((await run('eu1', 'get', 'both', '--level', 'each-quorum')).err).toContain(
      'To work without region us',
    );
  });

  test('a read falls back to a local level and reports it', async () => {
    const { out } = await run(
      'eu1',
      'get',
      'both',
      '--level',
      'each-quorum',
      '--fallback',
      'quorum,local-quorum',
      '--json',
    );
    expect(JSON.parse(out).report).toMatchObject({ level: 'LOCAL_QUORUM', region: 'eu' });
  });

  test('a read with a context from the other side fails instead of returning older data', async () => {
    const failure = await failureOf((call) =>
      on('eu1').keyValue.get({ key: keyOf('both'), options: { minContext: context } }, call),
    );
    expect(failure.detail?.reason).toBe(ErrorReason.ERROR_REASON_CONTEXT_NOT_REACHED);
  });

  test('touch, request ID lookups, set removals and deletes work locally', async () => {
    const { keyValue } = on('us2');
    const requestId = new Uint8Array(16).fill(7);
    const expiry = { $case: 'ttl', value: { seconds: 3_600 } } as const;
    expect(await keyValue.touch({ key: keyOf('both'), expiry, options: { requestId } })).toMatchObject({
      applied: true,
      report: { region: 'us' },
    });
    const { outcome } = await keyValue.getWriteOutcome({ key: keyOf('both'), requestId });
    expect(outcome).toBe(GetWriteOutcomeResponse_Outcome.OUTCOME_APPLIED);
    const members = [Buffer.from('m')];
    for (const value of [{ add: members }, { remove: members }])
      await keyValue.update({ key: keyOf('set'), changes: [{ change: { $case: 'set', value } }] });
    await keyValue.delete({ key: keyOf('set') });
    expect(await get('us3', 'set')).toBe('');
  });

  test('a watch syncs locally, and a token from the other region resumes', async () => {
    await put('us1', 'w/during', 'v');
    await watchUntil('us2', 'w/during');
    await watchUntil('us3', 'w/during', watchToken);
  });

  test('an export needs every region unless it is local', async () => {
    const failure = await failureOf((call) =>
      on('eu1').exports.export({ range: {} }, call)[Symbol.asyncIterator]().next(),
    );
    expect(failure.detail?.region).toBe('us');
    expect((await run('eu1', 'export', '--local', '--format', 'csv', '--prefix', 'both')).out).toContain(
      'both,eu',
    );
    const directory = mkdtempSync(join(tmpdir(), 'kindred-backup-'));
    onTestFinished(() => rmSync(directory, { recursive: true }));
    expect(await run('eu1', 'backup', directory, '--local')).toMatchObject({ code: 0 });
  });

  test('a local range deletion and a local count work', async () => {
    for (const name of ['r/1', 'r/2']) await put('us1', name, 'v');
    expect((await run('us2', 'count', '--prefix', 'r/')).out).toBe('2\n');
    expect((await run('us2', 'delete', '--prefix', 'r/', '--local')).out).toBe('2 keys deleted\n');
  });

  test('after the cut, the context gives read-your-writes in the other region, and both writes survive', async () => {
    await cluster.heal();
    await until(async () => (await get('eu1', 'both', { minContext: context })) === 'eu|us');
    expect(await get('eu2', 'both')).toBe('eu|us');
  });
});
