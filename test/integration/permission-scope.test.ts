/** A permission covers its own effects, and nothing else. */

import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createClient, Metadata } from 'nice-grpc';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { recordKeyOf } from '../../src/core/layout/record-key.ts';
import { nameOf } from '../../src/env/key-name.ts';
import { LongRunning_State, OperationServiceDefinition } from '../../src/gen/kindred/v1/operation.ts';
import { type LocalNode, type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { type CommandResult, runCommandLine } from '../support/fakes/scripted-node.ts';

const folder = mkdtempSync(join(tmpdir(), 'kindred-scope-'));
const auditPath = join(folder, 'audit.jsonl');
let cluster: LocalNodes;
let node: LocalNode;
let admin = '';

const as = (token: string) => ({ metadata: new Metadata({ authorization: `Bearer ${token}` }) });

function run(token: string, line: string, input = ''): Promise<CommandResult> {
  const environment = token === '' ? {} : { KINDRED_TOKEN: token };
  // A timeout only catches hung commands.
  return runCommandLine(node.address, `${line} --timeout 1m`.split(' '), { input, environment });
}

async function succeeds(...command: Parameters<typeof run>): Promise<string> {
  const { code, out, err } = await run(...command);
  expect(code, `${command[1]}: ${err}`).toBe(0);
  return out;
}

async function identity(name: string, permission: string): Promise<string> {
  await succeeds(admin, `access role ${name} --allow ${permission}`);
  await succeeds(admin, `access identity ${name} --role ${name}`);
  return (await succeeds(admin, `token create ${name}`)).trim();
}

function audited(name: string): Record<string, unknown>[] {
  const lines = readFileSync(auditPath, 'utf8').trim().split('\n');
  return lines.map((line) => JSON.parse(line)).filter((event) => event.identity === name);
}

beforeAll(async () => {
  const linearizable = ['bank', 'own'].map((name) => ({ name, conflict_policy: 'linearizable' }));
  const access = { audit_log: auditPath, audit_writes: true };
  cluster = await startLocalNodes(1, { access, buckets: [{ name: 'default' }, ...linearizable] });
  node = cluster.nodes[0] as LocalNode;
  await succeeds('', 'access identity ops --role admin');
  admin = (await succeeds('', 'token create ops')).trim();
  await succeeds(admin, 'access mode enforce');
});
afterAll(async () => {
  await cluster.stop();
  rmSync(folder, { recursive: true });
});

test('a monitor can inspect a key, but sees neither its value nor the names of hot keys', async () => {
  const monitor = await identity('monitor', 'inspect:*');
  await succeeds(admin, 'put session secret');
  const inspected = await succeeds(monitor, 'inspect session');
  expect([inspected.includes('(hidden)'), inspected.includes('secret')]).toEqual([true, false]);

  const hot = [{ name: nameOf(recordKeyOf('default', Buffer.from('session'))), perSecond: 1 }];
  const report = { seconds: 10, perSecond: 1, reads: hot, writes: hot, callers: [], dead: [] };
  vi.spyOn(node.node.parts.hotSpots, 'report').mockReturnValue(report);
  const { diagnostic } = node.clients;
  const seenBy = async (token: string) => [
    (await diagnostic.getHotSpots({}, as(token))).read.length,
    (await diagnostic.getClusterHealth({}, as(token))).members[0]?.hotSpots?.written.length,
  ];
  expect([await seenBy(admin), await seenBy(monitor)]).toEqual([
    [1, 1],
    [0, 0],
  ]);
});

test('a range deletion outlasts its token, but not its permission', async () => {
  const job = await identity('job', 'delete:default/order/');
  const rows = Array.from({ length: 300 }, (_, n) => `{"id":"order/${n}"}\n`).join('');
  await succeeds(admin, 'import --key-field id', rows);
  const operations = createClient(OperationServiceDefinition, node.clients.channel);
  const request = { range: { prefix: Buffer.from('order/') }, keysPerSecondMax: 1 };
  const { id = '' } = (await operations.startDelete(request, as(job))).operation ?? {};
  const current = async () => (await operations.getOperation({ id }, as(admin))).operation;
  await succeeds(admin, `token revoke ${job}`);
  expect(await current()).toMatchObject({ state: LongRunning_State.STATE_RUNNING });

  await succeeds(admin, 'access identity job --delete');
  const message = 'job no longer has the permission delete:default';
  await expect.poll(current).toMatchObject({ state: LongRunning_State.STATE_FAILED, error: { message } });
  expect(audited('job').filter(({ event }) => event !== 'write')).toMatchObject([
    { method: 'StartDelete', outcome: 'started', operation: id },
    { event: 'operation', operation: id, outcome: 'failed', error: message },
  ]);
});

test("a tenant can't advance the revisions of all buckets", async () => {
  const tenant = await identity('tenant', 'all:own');
  const { cluster: service } = node.clients;
  const request = { bucket: 'own', minRevision: 1 };
  await expect(service.advanceRevisions(request, as(tenant))).rejects.toThrow('operate:*');
  await expect(service.deleteBucket({ name: 'own' }, as(tenant))).rejects.toThrow('operate:*');
  await succeeds(admin, 'put -b own kept value');
  const records = await succeeds(admin, 'export own');
  expect(await run(tenant, 'import', records)).toMatchObject({
    code: 1,
    err: expect.stringContaining('operate:*'),
  });
  await expect(service.advanceRevisions({ minRevision: 9e15 }, as(admin))).rejects.toThrow('too high');
});

test('the audit log says what each write did to its key', async () => {
  const teller = await identity('teller', 'all:*');
  const { keyValue } = node.clients;
  const key = { bucket: 'bank', key: Buffer.from('ann') };
  const absent = { test: { $case: 'absent', value: true } } as const;
  const put = { key, value: {}, condition: absent };
  const once = { ...put, options: { requestId: Buffer.alloc(16, 1) } };
  const { revision } = await keyValue.put(once, as(teller));
  await keyValue.put(once, as(teller));
  await keyValue.put(put, as(teller));
  const mutations = [{ op: { $case: 'put', value: { key, value: {} } } } as const];
  await keyValue.transact(
    { mutations, checks: [{ key, test: { $case: 'condition', value: absent } }] },
    as(teller),
  );
  const { revisions } = await keyValue.transact({ mutations }, as(teller));
  const records = await succeeds(admin, 'export bank');
  await succeeds(teller, 'delete -b bank --prefix ann');
  await succeeds(teller, 'import', records);
  await expect
    .poll(() => audited('teller').filter(({ key }) => key === 'ann'))
    .toMatchObject([
      { method: 'Put', outcome: 'applied', revision },
      { method: 'Put', outcome: 'replayed' },
      { method: 'Put', outcome: 'not-applied' },
      { method: 'Transact', verb: 'write', outcome: 'not-applied' },
      { method: 'Transact', verb: 'write', outcome: 'applied', revision: revisions[0] },
      { method: 'Delete', outcome: 'applied' },
      { method: 'Import', outcome: 'applied' },
    ]);
});
