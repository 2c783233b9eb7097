/** Tests the output of interrupted and partly rejected restores and imports, against a scripted node. */

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createServer, type Server, ServerError, Status } from 'nice-grpc';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { until } from '../../../test/support/clusters/real-cluster.ts';
import { type CommandResult, failureOf, runCommandLine } from '../../../test/support/fakes/scripted-node.ts';
import type { BackupManifest } from '../../backup/backup-folder.ts';
import { crcText, endLine, noRecords, withRecord } from '../../backup/record-lines.ts';
import { type AccessChange, AccessMode, AccessServiceDefinition } from '../../gen/kindred/v1/access.ts';
import { ClusterServiceDefinition } from '../../gen/kindred/v1/cluster.ts';
import { ExportServiceDefinition } from '../../gen/kindred/v1/export.ts';
import { TopologyServiceDefinition } from '../../gen/kindred/v1/topology.ts';
import { WriteOutcome } from '../../gen/kindred/v1/types.ts';

const { exportConfiguration, createBucket, advanceRevisions } = ClusterServiceDefinition.methods;
const cluster = {
  ...ClusterServiceDefinition,
  methods: { exportConfiguration, createBucket, advanceRevisions },
};
const { getAccess, changeAccess } = AccessServiceDefinition.methods;
const access = { ...AccessServiceDefinition, methods: { getAccess, changeAccess } };
const { rewind: _, ...transfers } = ExportServiceDefinition.methods;
const imports = { ...ExportServiceDefinition, methods: transfers };
const { getTopology } = TopologyServiceDefinition.methods;
const topology = { ...TopologyServiceDefinition, methods: { getTopology } };

const directory = mkdtempSync(join(tmpdir(), 'kindred-restore-'));
const names = ['carts', 'users'];
let server: Server;
let endpoint: string;
/** The buckets that exist in the cluster. */
let present: { name: string; conflict_policy?: string; copies?: object }[];
let created: string[];
let imported: string[];
/** How the node responds to the records of each bucket. */
let fate: Record<string, 'silence' | 'rejection' | 'invalid' | 'kept'>;
let members: { region?: string }[];
/** The cluster's access policy, or undefined if the caller may not read it. */
let policy: object | undefined;
/** The ChangeAccess requests, and the buckets that had been imported before each one. */
let changed: { changes: AccessChange[]; after: string[] }[];
let isMemberDown: boolean;
/** The number of ChangeAccess requests that succeed before the rest fail. */
let changesMax: number;
let clusterAheadMs: number;
let clusterUid: string | undefined;
/** What an export finds in each bucket. The others are empty. */
let contents: Record<string, 'records' | 'denied'>;

beforeAll(async () => {
  server = createServer();
  server.add(cluster, {
    exportConfiguration: async () => ({
      configuration: JSON.stringify({ members, buckets: present }),
      clusterUid,
    }),
    advanceRevisions: async () => ({}),
    createBucket: async ({ name }: { name: string }) => {
      created.push(name);
      return {};
    },
  });
  server.add(topology, {
    getTopology: async () => ({ clusterTime: { micros: (Date.now() + clusterAheadMs) * 1000 } }),
  });
  server.add(access, {
    getAccess: async () => {
      if (policy === undefined) throw new ServerError(Status.PERMISSION_DENIED, 'needs administer');
      return policy;
    },
    changeAccess: async ({ changes }: { changes: AccessChange[] }, context) => {
      if (isMemberDown || changed.length >= changesMax)
        failureOf(Status.FAILED_PRECONDITION, 'n3 is down', {
          writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
        })(context);
      changed.push({ changes, after: [...imported] });
      return {};
    },
  });
  server.add(imports, {
    async *export({ range }) {
      const found = contents[range?.bucket ?? ''];
      if (found === 'denied') throw new ServerError(Status.PERMISSION_DENIED, 'may not read');
      yield { records: [], resumeToken: Buffer.of(1) };
      yield { records: found === undefined ? [] : [{ key: { key: Buffer.from('a') } }], done: true };
    },
    async *import(requests, { signal }) {
      for await (const { records } of requests) {
        const bucket = records[0]?.key?.bucket ?? '';
        imported.push(bucket);
        if (fate[bucket] === 'silence')
          await new Promise((resolve) => signal.addEventListener('abort', resolve));
        const failures = [
          { index: 0, status: { code: Status.INVALID_ARGUMENT, message: 'is too old' } },
          { index: 1, status: { code: Status.PERMISSION_DENIED, message: 'may not write' } },
        ];
        if (fate[bucket] === 'invalid') yield { merged: 1, failures: failures.slice(0, 1) };
        else if (fate[bucket] === 'kept') yield { kept: records.length };
        else yield fate[bucket] === 'rejection' ? { failures } : { merged: records.length };
      }
    },
  });
  endpoint = `127.0.0.1:${await server.listen('127.0.0.1:0')}`;
});

beforeEach(() => {
  present = [{ name: 'default', conflict_policy: 'siblings' }];
  created = [];
  imported = [];
  fate = {};
  members = [{}, {}, {}];
  policy = undefined;
  changed = [];
  isMemberDown = false;
  clusterAheadMs = 0;
  clusterUid = undefined;
  contents = {};
  changesMax = Number.POSITIVE_INFINITY;
});

afterAll(async () => {
  await server.shutdown();
  rmSync(directory, { recursive: true, force: true });
});

function linesOf(bucket: string, version?: object): string[] {
  return ['YQ==', 'Yg=='].map((key) =>
    JSON.stringify({ key: { bucket, key }, versions: version && [{ version }] }),
  );
}

/** Creates a backup with two records in each bucket. */
function backup(name: string, more: Partial<BackupManifest> = {}, version?: object): string {
  const folder = join(directory, name);
  mkdirSync(folder);
  const buckets = names.map((bucket) => {
    const lines = linesOf(bucket, version);
    const sum = lines.reduce(withRecord, noRecords);
    const text = `${[...lines, endLine(sum)].join('\n')}\n`;
    writeFileSync(join(folder, `${bucket}-00001.jsonl`), text);
    const file = { name: `${bucket}-00001.jsonl`, records: 2, crc32: crcText(sum.crc32), bytes: text.length };
    return { name: bucket, files: [file], resumeToken: '', isDone: true };
  });
  const begun = new Date().toISOString();
  const configuration = { buckets: names.map((bucket) => ({ name: bucket, conflict_policy: 'siblings' })) };
  const manifest = {
    kindredBackup: 1,
    cluster: 'shop',
    begun,
    finished: begun,
    configuration,
    access: {},
    buckets,
  };
  writeFileSync(join(folder, 'backup.json'), JSON.stringify({ ...manifest, ...more }));
  return folder;
}

function run(...args: string[]): Promise<CommandResult> {
  return runCommandLine(endpoint, args);
}

test('Ctrl-C ends a restore with the command for the same buckets', async () => {
  const folder = backup('interrupted');
  fate = { old: 'silence' };
  const running = run('restore', folder, '--bucket', 'carts', '--into', 'old');
  await until(async () => imported.length > 0);
  process.emit('SIGINT');
  const { code, err } = await running;
  expect([code, err]).toEqual([
    1,
    expect.stringContaining(`kindred restore ${folder} --bucket carts --into old --merge\n`),
  ]);
});

test('a failed restore reports what it has restored', async () => {
  const folder = backup('rejected');
  fate = { users: 'rejection' };
  const { code, out, err } = await run('restore', folder);
  expect([code, out]).toEqual([
    1,
    'carts: 2 records, 0 already present\nusers: 0 records, 0 already present\n',
  ]);
  expect(err).toContain('users-00001.jsonl, line 1: is too old');
  expect(err).toContain('may not write');
  expect((await run('restore', folder, '--json')).json()).toMatchObject({
    buckets: [
      { into: 'carts', merged: 2 },
      { into: 'users', failed: 1 },
    ],
    error: { code: 'PERMISSION_DENIED' },
  });
});

test('a failed import lists the records that were rejected earlier', async () => {
  const file = join(directory, 'users.jsonl');
  writeFileSync(file, linesOf('users').join('\n'));
  fate = { users: 'rejection' };
  const { code, err } = await run('import', file, '--incomplete');
  expect([code, err]).toEqual([1, expect.stringMatching(/line 1: is too old.*may not write/s)]);
  expect((await run('import', file, '--incomplete', '--json')).json()).toMatchObject({
    failed: 1,
    failures: [expect.stringContaining('line 1: is too old')],
    error: { code: 'PERMISSION_DENIED' },
  });
});

test('rejects a bucket with a different conflict policy before changing anything', async () => {
  const folder = backup('policy');
  present.push({ name: 'users', conflict_policy: 'last-write-wins' });
  const { code, err } = await run('restore', folder);
  expect([code, err]).toEqual([2, expect.stringContaining('Nothing was restored')]);
  expect([created, imported]).toEqual([[], []]);
  expect((await run('restore', folder, '--bucket', 'users', '--into', 'users')).code).toBe(0);
});

test('an old backup is merged into a bucket that has data only with --merge', async () => {
  const folder = backup('old');
  present.push({ name: 'users', conflict_policy: 'siblings' });
  contents = { users: 'records' };
  clusterAheadMs = 25 * 3_600_000;
  const { code, err } = await run('restore', folder);
  expect([code, created, imported]).toEqual([2, [], []]);
  expect(err).toMatch(/bucket users is in use.*kindred rewind .*--into users-old\n.* --merge\n/s);
  expect((await run('restore', folder, '--bucket', 'carts', '--into', 'users')).code).toBe(2);
  expect((await run('restore', folder, '--merge')).code).toBe(0);
  contents = {};
  expect((await run('restore', folder)).code).toBe(0);
});

test('needs --merge for a linearizable bucket that may have data, and for an emptied source bucket', async () => {
  const [folder, own] = [backup('recent'), backup('own', { clusterUid: 'same' })];
  const intoLocks = ['restore', folder, '--bucket', 'users', '--into', 'locks'];
  present.push({ name: 'users', conflict_policy: 'siblings' });
  present.push({ name: 'locks', conflict_policy: 'linearizable' });
  contents = { users: 'records', locks: 'denied' };
  expect(await run(...intoLocks)).toMatchObject({ code: 1, err: expect.stringMatching(/not read.*--merge/) });
  contents['locks'] = 'records';
  expect([(await run(...intoLocks)).code, imported]).toEqual([2, []]);
  // Other buckets still have the tombstones of recent deletions.
  expect((await run('restore', folder)).code).toBe(0);
  [contents, clusterUid, clusterAheadMs] = [{}, 'same', 25 * 3_600_000];
  expect((await run('restore', own)).code).toBe(2);
  expect((await run('restore', own, '--bucket', 'carts', '--into', 'users')).code).toBe(0);
});

test('a check and a restore say that a backup omits roles and quotas', async () => {
  const [omitted, saved] = [backup('omitted', { access: null }), backup('saved')];
  for (const flags of [['--check'], []]) {
    expect((await run('restore', omitted, ...flags)).err).toContain('omits roles, identities and quotas');
    expect((await run('restore', saved, ...flags)).err).not.toContain('roles');
  }
});

test('--allow-incomplete restores the intact files, names the others, and fails', async () => {
  const folder = backup('corrupt');
  writeFileSync(join(folder, 'carts-00001.jsonl'), '');
  expect(await run('restore', folder)).toMatchObject({
    code: 2,
    err: expect.stringContaining('add --allow-incomplete'),
  });
  const { code, json } = await run('restore', folder, '--allow-incomplete', '--json');
  expect([code, imported, json()['incomplete']]).toEqual([1, ['users'], ['carts']]);
  expect(json()['notes']).toContainEqual(expect.stringMatching(/carts lacks 2 records, .*carts-00001/));
});

test("a lone node's backup needs --allow-incomplete for a restore, and cannot be rewound to", async () => {
  const folder = backup('lone', { incomplete: 'only n1 was read' });
  const err = expect.stringContaining('the backup may be incomplete, because only n1 was read');
  expect(await run('restore', folder)).toMatchObject({ code: 2, err });
  expect(await run('rewind', folder, '--bucket', 'carts', '--dry-run')).toMatchObject({ code: 2, err });
  for (const flag of ['--check', '--allow-incomplete'])
    expect(await run('restore', folder, flag)).toMatchObject({ code: 0, err });
  expect(imported).toEqual(names);
});

test('restores everything else if the caller may not restore roles and identities', async () => {
  const folder = backup('access', { access: { identities: [{ name: 'ann' }] } });
  const { code, err } = await run('restore', folder);
  expect([code, err]).toEqual([0, expect.stringContaining('requires the administer permission')]);
});

test('restores quotas and identities after the records, in requests that a node accepts', async () => {
  policy = {};
  const identities = Array.from({ length: 1_000 }, (_, n) => ({ name: `user-${n}` }));
  const folder = backup('quotas', {
    access: { identities, bucketQuotas: [{ bucket: 'carts', storedBytes: 1 }] },
  });
  expect((await run('restore', folder)).code).toBe(0);
  expect(changed.map(({ changes, after }) => [changes.length, after])).toEqual([
    [1_000, names],
    [1, names],
  ]);
});

test('enforces the permissions of the source before the first record, or restores nothing', async () => {
  const access = {
    mode: 'ACCESS_MODE_ENFORCE',
    identities: [{ name: 'ann' }],
    bucketQuotas: [{ bucket: 'carts' }],
  };
  const folder = backup('enforced', { access });
  expect(await run('restore', folder)).toMatchObject({ code: 2, err: expect.stringContaining('administer') });
  policy = {};
  isMemberDown = true;
  expect([(await run('restore', folder)).code, created, imported]).toEqual([1, [], []]);
  isMemberDown = false;
  await run('restore', folder, '--bucket', 'carts');
  expect(changed.map(({ changes, after }) => [changes.map(({ change }) => change?.$case), after])).toEqual([
    [['identity', 'mode'], []],
  ]);
});

test('does not bring back an identity that was deleted after an earlier restore', async () => {
  policy = { mode: AccessMode.ACCESS_MODE_ENFORCE, identities: [{ name: 'ann' }] };
  const access = { mode: 'ACCESS_MODE_ENFORCE', identities: [{ name: 'ann' }, { name: 'ben' }] };
  expect([(await run('restore', backup('deleted', { access }))).code, changed, imported]).toEqual([
    2,
    [],
    [],
  ]);
});

test('keeps an existing quota, and sets none that would reject the retry of failed records', async () => {
  policy = { bucketQuotas: [{ bucket: 'carts', storedBytes: 9 }] };
  fate = { users: 'invalid' };
  const bucketQuotas = names.map((bucket) => ({ bucket, storedBytes: 1 }));
  const { code, err } = await run('restore', backup('withheld', { access: { bucketQuotas } }));
  expect([code, changed]).toEqual([1, []]);
  expect(err).toContain('kindred access quota users --stored-bytes 1');
});

test('does not claim that the value of a linearizable key is newer than the saved one', async () => {
  fate = { users: 'kept' };
  expect((await run('restore', backup('kept', {}))).err).toMatch(
    /users: keys that kept a different value, which may be older .*"kindred rewind"/,
  );
});

test('says what is missing if a quota is rejected, and finishes on the next run', async () => {
  policy = {};
  isMemberDown = true;
  const folder = backup('down', { access: { bucketQuotas: [{ bucket: 'carts', storedBytes: 1 }] } });
  const { code, err } = await run('restore', folder);
  expect(code).toBe(1);
  expect(err).toMatch(/1 quota could not be restored.*all records are restored.*again with all nodes up/s);
  expect(err).not.toMatch(/interrupted|unchanged/);
  expect((await run('restore', folder, '--json')).json()).toMatchObject({
    buckets: [{ merged: 2 }, { merged: 2 }],
    error: { code: 'FAILED_PRECONDITION' },
  });
  isMemberDown = false;
  expect(await run('restore', folder)).toMatchObject({ code: 0, err: 'restored 1 quota\n' });
});

test.each([
  ['plain', { value: { metadata: { count: 'MQ==' } } }, false],
  ['counter', { merged: { count: '1' } }, true],
])(
  'mentions exact counters only if a linearizable bucket has counters: %s',
  async (name, version, expected) => {
    const configuration = { buckets: [{ name: 'carts', conflict_policy: 'linearizable' }] };
    const { code, err } = await run('restore', backup(name, { configuration }, version));
    expect([code, err.includes('exact counters')]).toEqual([0, expected]);
  },
);

test('reports the region that it chooses for a bucket', async () => {
  members = [{ region: 'eu' }, { region: 'us' }];
  present = ['default', 'users'].map((name) => ({
    name,
    conflict_policy: 'siblings',
    copies: { eu: 1, us: 1 },
  }));
  const { err } = await run('restore', backup('regions'));
  expect(err).toContain('bucket carts had no regions, so its copies are eu=1');
  expect(err).not.toContain('bucket update users');
});

/** Returns the policy that the recorded ChangeAccess requests have created. */
function createdPolicy(): Record<'roles' | 'identities' | 'bucketQuotas', unknown[]> {
  const all = changed.flatMap(({ changes }) => changes);
  const valuesOf = (kind: string): unknown[] =>
    all.flatMap(({ change }) => (change?.$case === kind ? [change.value] : []));
  return { roles: valuesOf('role'), identities: valuesOf('identity'), bucketQuotas: valuesOf('bucketQuota') };
}

const named = (count: number, prefix: string): { name: string }[] =>
  Array.from({ length: count }, (_, n) => ({ name: `${prefix}-${n}` }));

test.each([1, 2, 3])(
  'a second run finishes a restore that stopped after %i access requests',
  async (count) => {
    const bucketQuotas = [{ bucket: 'carts', storedBytes: 1 }];
    const saved = { roles: named(1_500, 'role'), identities: named(1_500, 'user'), bucketQuotas };
    const folder = backup(`stopped-${count}`, { access: saved });
    policy = {};
    changesMax = count;
    expect((await run('restore', folder)).code).toBe(1);
    policy = createdPolicy();
    changesMax = Number.POSITIVE_INFINITY;
    expect((await run('restore', folder)).code).toBe(0);
    expect(createdPolicy()).toMatchObject(saved);
  },
);

test('a second run sets the quota that the first one withheld', async () => {
  const saved = { identities: named(1, 'user'), bucketQuotas: [{ bucket: 'users', storedBytes: 1 }] };
  const folder = backup('withheld-with-identity', { access: saved });
  policy = {};
  fate = { users: 'invalid' };
  await run('restore', folder);
  policy = createdPolicy();
  fate = {};
  expect(await run('restore', folder)).toMatchObject({ code: 0, err: 'restored 1 quota\n' });
});

test.each([
  ['another identity', { identities: [{ name: 'root' }] }],
  ['a deleted identity', { identities: named(1_001, 'user') }],
  ['changed identities', { identities: named(1_000, 'user').map((one) => ({ ...one, roles: ['admin'] })) }],
  ['two deleted identities', { identities: named(1_000, 'user'), tokens: [{ identity: 'user-0' }] }],
  ['a removed quota', { identities: named(1_002, 'user'), tokens: [{ identity: 'user-0' }] }],
])('leaves the access rules alone in a cluster with %s', async (name, own) => {
  policy = own;
  const saved = { identities: named(1_002, 'user'), bucketQuotas: [{ bucket: 'carts', storedBytes: 1 }] };
  const { code, err } = await run('restore', backup(name, { access: saved }));
  expect([code, changed, err]).toEqual([0, [], expect.stringContaining('of its own')]);
});

test('warns about transactions in the linearizable buckets of a backup that does not record them', async () => {
  const configuration = { buckets: [{ name: 'carts', conflict_policy: 'linearizable' }] };
  const { code, err } = await run('restore', backup('released', { configuration }), '--check');
  expect([code, err.match(/\w+(?= has had transactions)/g)]).toEqual([0, ['carts']]);
});

test('a directory that may hold part of a transaction needs --allow-unproven', async () => {
  const configuration = { buckets: [{ name: 'carts', conflict_policy: 'linearizable' }] };
  const buckets = [{ name: 'carts', files: [], resumeToken: '', isDone: true, hadTransactions: true }];
  const folder = backup('unproven', { configuration, buckets });
  expect(await run('restore', folder)).toMatchObject({
    code: 2,
    err: expect.stringContaining('--allow-unproven'),
  });
  expect((await run('restore', folder, '--allow-unproven')).code).toBe(0);
});
