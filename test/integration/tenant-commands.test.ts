/** The CLI's data commands, run by tenants that have a quota and only the permissions that each command needs. */

// @module-tag gate

import { createClient, Metadata } from 'nice-grpc';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { newToken } from '../../src/cli/new-token.ts';
import { OperationServiceDefinition } from '../../src/gen/kindred/v1/operation.ts';
import { type LocalNode, type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { type CommandResult, runCommandLine } from '../support/fakes/scripted-node.ts';

let cluster: LocalNodes;
let admin = '';
let tenants = 0;
const archives = Array.from({ length: 4 }, (_, n) => `archive${n}`);

const nodeAt = (index: number): LocalNode => cluster.nodes[index] as LocalNode;
const as = (token: string) => ({ metadata: new Metadata({ authorization: `Bearer ${token}` }) });
const operationsAt = (index: number) =>
  createClient(OperationServiceDefinition, nodeAt(index).clients.channel);
const rows = (prefix: string, count: number): string =>
  Array.from({ length: count }, (_, n) => `{"id":"${prefix}${n}"}\n`).join('');

function run(token: string, line: string, input = '', node = 0): Promise<CommandResult> {
  // A timeout only catches hung commands.
  const words = line.replace(/ -- |$/, ' --timeout 1m$&').split(' ');
  return runCommandLine(nodeAt(node).address, words, {
    input,
    environment: token === '' ? {} : { KINDRED_TOKEN: token },
  });
}

async function succeeds(...command: Parameters<typeof run>): Promise<string> {
  const { code, out, err } = await run(...command);
  expect(code, `${command[1]}: ${err}`).toBe(0);
  return out;
}

/** Returns the token of a new identity. Each node admits 20 of its operations per second. */
async function tenant(permission: string): Promise<string> {
  const name = `tenant${tenants++}`;
  await succeeds(admin, `access role ${name} --allow ${permission}`);
  await succeeds(admin, `access identity ${name} --role ${name} --operations-per-second 40`);
  return (await succeeds(admin, `token create ${name}`)).trim();
}

/** Runs a command as a new tenant whose quota is in debt. A transaction can overdraw the quota, because it pays for all its keys at once. */
async function succeedsAtQuota(permission: string, line: string, input = ''): Promise<string> {
  const token = await tenant(`${permission} --allow read:debts`);
  const keys = Array.from({ length: 25 }, (_, n) => `k${n}`);
  await succeeds(token, 'transact -b debts', JSON.stringify({ get: keys }));
  return await succeeds(token, line, input);
}

beforeAll(async () => {
  const linearizable = ['bank', 'debts'].map((name) => ({ name, conflict_policy: 'linearizable' }));
  const plain = ['default', ...archives].map((name) => ({ name }));
  const buckets = [...plain, ...linearizable].map((one) => ({ ...one, replication: 2 }));
  cluster = await startLocalNodes(2, { buckets });
  await succeeds('', 'access identity ops --role admin');
  admin = (await succeeds('', 'token create ops')).trim();
  await succeeds(admin, 'access mode enforce');
  for (const key of ['a/kept', 'a/touched', 'a/old/1']) await succeeds(admin, `put ${key} hello`);
});
afterAll(() => cluster.stop());

test.each([
  ['write:default/a/', 'put a/new value', '', ''],
  ['read:default/a/', 'get a/kept', '', 'hello'],
  ['write:default/a/', 'touch a/touched --ttl 1h', '', ''],
  ['delete:default/a/', 'delete a/gone', '', ''],
  ['read:default/a/', 'scan --prefix a/ --values', '', 'hello'],
  ['read:default/a/', 'count --prefix a/kept', '', '1'],
  ['read:default/a/', 'watch --prefix a/kept --include-current --count 1', '', 'hello'],
  ['write:default/a/', 'update a/visits --count 1', '', ''],
  ['write:default/a/', 'update a/tags --add red', '', ''],
  ['read,write:default/a/', 'resolve a/kept --merge', '', ''],
  ['delete:default/a/', 'delete --prefix a/old/', '', '1 keys deleted'],
  ['write:default/a/', 'import --key-field id', rows('a/row', 5), ''],
  ['read:default/a/', 'export default --prefix a/kept --format csv', '', 'hello'],
  ['write:bank/a/', 'transact -b bank', '{"writes": [{"key": "a/ann", "put": "1"}]}', 'applied'],
  ['read,write,delete:bank/a/', 'lock a/job -b bank -- true', '', ''],
])('%s is enough for "%s", which waits for the quota', async (permission, line, input, output) => {
  expect(await succeedsAtQuota(permission, line, input)).toContain(output);
});

test('an export and an import of full records wait for the quota', async () => {
  const records = await succeedsAtQuota('read,inspect:default/a/', 'export default --prefix a/kept');
  await succeedsAtQuota('write,delete,operate:default', 'import', records);
});

test("a tenant's deletion blocks no other tenant, and only its own identity can cancel it, through any node", async () => {
  const [own, other] = [await tenant('delete:default'), await tenant('delete:default')];
  await succeeds(admin, 'import --key-field id', rows('slow/', 200));
  const request = { range: { prefix: Buffer.from('slow/') }, keysPerSecondMax: 1 };
  const { id = '' } = (await operationsAt(0).startDelete(request, as(own))).operation ?? {};
  await succeeds(other, 'delete --prefix none/');
  expect(await run(own, 'delete --prefix none/')).toMatchObject({
    code: 1,
    err: expect.stringContaining(`kindred delete --cancel ${id}`),
  });

  const listed = async (token: string) => {
    const metadata = as(token).metadata.set('kindred-node', 'n1');
    return (await operationsAt(1).listOperations({ runningOnly: true, ownOnly: true }, { metadata }))
      .operations;
  };
  expect([await listed(own), await listed(other)]).toMatchObject([[{ id }], []]);
  const cancel = `delete --cancel ${id}`;
  expect(await run(other, cancel, '', 1)).toMatchObject({
    code: 1,
    err: expect.stringContaining('operate:*'),
  });
  expect(await succeeds(own, cancel, '', 1)).toContain('canceled');
});

test("one tenant can't take all of a node's range deletions", async () => {
  const [own, other] = [await tenant('delete:*'), await tenant('delete:default')];
  for (const bucket of archives) await succeeds(admin, `import -b ${bucket} --key-field id`, rows('k', 100));
  const ids: string[] = [];
  for (const bucket of archives) {
    const request = { range: { bucket, prefix: Buffer.from('k') }, keysPerSecondMax: 1 };
    ids.push((await operationsAt(0).startDelete(request, as(own))).operation?.id ?? '');
  }
  const fifth = operationsAt(0).startDelete({ range: { prefix: Buffer.from('none/') } }, as(own));
  await expect(fifth).rejects.toThrow('4 range deletions');
  await succeeds(other, 'delete --prefix none/');
  for (const id of ids) await operationsAt(0).cancelOperation({ id }, as(own));
});

test('a tenant follows and cancels its own repair', async () => {
  const token = await tenant('operate:default');
  await succeeds(token, 'repair default --dry-run');
  expect(await run(token, 'repair --cancel')).toMatchObject({
    code: 1,
    err: expect.stringContaining('inspect:*'),
  });
  const { operations } = await operationsAt(1).listOperations({ ownOnly: true }, as(token));
  expect(operations).toMatchObject([{ kind: 'repair' }]);
  await operationsAt(0).cancelOperation({ id: operations[0]?.id ?? '' }, as(token));
});

test('only the latest expired tokens stay in the policy', async () => {
  const { access } = nodeAt(0).clients;
  const changes = [4_000_000_000, ...Array.from({ length: 150 }, (_, n) => n + 1)].map((seconds) => ({
    change: { $case: 'token', value: { ...newToken(), identity: 'ops', expireTime: { seconds } } } as const,
  }));
  await access.changeAccess({ changes }, as(admin));
  const ends = (await access.getAccess({}, as(admin))).tokens.flatMap(
    ({ expireTime }) => expireTime?.seconds ?? [],
  );
  expect([ends.length, Math.min(...ends), Math.max(...ends)]).toEqual([101, 51, 4_000_000_000]);
});
