import { mkdtempSync, readdirSync, readFileSync, rmSync, truncateSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { createServer, type Server, ServerError, Status } from 'nice-grpc';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { failureOf, runCommandLine } from '../../../test/support/fakes/scripted-node.ts';
import { readManifest } from '../../backup/backup-folder.ts';
import { AccessServiceDefinition } from '../../gen/kindred/v1/access.ts';
import { ClusterServiceDefinition } from '../../gen/kindred/v1/cluster.ts';
import { ExportedRecord, ExportServiceDefinition } from '../../gen/kindred/v1/export.ts';
import { TopologyServiceDefinition } from '../../gen/kindred/v1/topology.ts';
import { ErrorReason } from '../../gen/kindred/v1/types.ts';

const { exportConfiguration } = ClusterServiceDefinition.methods;
const cluster = { ...ClusterServiceDefinition, methods: { exportConfiguration } };
const { getAccess } = AccessServiceDefinition.methods;
const access = { ...AccessServiceDefinition, methods: { getAccess } };
const { getTopology, getPlacement } = TopologyServiceDefinition.methods;
const topology = { ...TopologyServiceDefinition, methods: { getTopology, getPlacement } };
const exports = { ...ExportServiceDefinition, methods: { export: ExportServiceDefinition.methods.export } };

const directory = mkdtempSync(join(tmpdir(), 'kindred-backup-'));
let server: Server;
let endpoint: string;
/** The map versions of successive export responses. Only version 7 has the bucket. */
let maps: number[] = [];
/** The node's state when a backup starts. */
let current = { epoch: 7, buckets: ['carts'] };
/** Changes when the cluster is rebuilt. */
let identity = 1;
const clusterTime = '2031-05-06T07:08:09.000Z';
let reachesPeers = true;
/** Buckets whose next export fails with a transient error. */
const unreachable = new Set<string>();
const requested: string[] = [];
/** Runs once, before the next export of the bucket "slow" responds. */
let duringSlowExport: (() => Promise<void>) | undefined;

beforeAll(async () => {
  server = createServer();
  server.add(cluster, {
    exportConfiguration: async () => ({
      mapNumber: current.epoch,
      configuration: JSON.stringify({
        cluster: { id: 'shop' },
        buckets: current.buckets.map((name) => ({ name })),
      }),
    }),
  });
  server.add(topology, {
    getTopology: async () => ({
      clusterTime: reachesPeers
        ? { micros: Date.parse(clusterTime) * 1000 }
        : { reason: 'only n1 can be reached' },
    }),
    getPlacement: async () => ({ nodes: [{ id: 'n1', identity }] }),
  });
  server.add(access, {
    getAccess: async () => {
      throw new ServerError(Status.PERMISSION_DENIED, 'needs administer');
    },
  });
  server.add(exports, {
    async *export({ range, allowIncomplete }, context) {
      if (!reachesPeers && allowIncomplete !== true) throw new ServerError(Status.ABORTED, 'no quorum');
      requested.push(range?.bucket ?? '');
      if (unreachable.delete(range?.bucket ?? ''))
        failureOf(Status.UNAVAILABLE, 'down', { reason: ErrorReason.ERROR_REASON_NODE_DRAINING })(context);
      if (range?.bucket === 'denied') throw new ServerError(Status.PERMISSION_DENIED, 'needs inspect');
      if (range?.bucket === 'slow') {
        const during = duringSlowExport;
        duringSlowExport = undefined;
        await during?.();
      }
      const topologyEpoch = maps.shift() ?? 7;
      const reason = ErrorReason.ERROR_REASON_BUCKET_UNKNOWN;
      if (topologyEpoch !== 7)
        failureOf(Status.NOT_FOUND, 'no such bucket', { reason, topologyEpoch })(context);
      const record = ExportedRecord.fromPartial({
        key: { bucket: 'carts', key: Buffer.from(`of-map-${current.epoch}`) },
      });
      const isVanishing = range?.bucket === 'vanishing';
      yield { records: [record], resumeToken: Buffer.from('end'), done: !isVanishing };
      if (isVanishing) failureOf(Status.NOT_FOUND, 'no such bucket', { reason, topologyEpoch: 8 })(context);
    },
  });
  endpoint = `127.0.0.1:${await server.listen('127.0.0.1:0')}`;
});

afterAll(async () => {
  await server.shutdown();
  rmSync(directory, { recursive: true });
});

test('the backup is complete even if a node has not learned of a bucket yet', async () => {
  maps = [6];
  const made = await runCommandLine(endpoint, ['backup', join(directory, 'outdated')]);
  expect([made.code, made.out]).toEqual([0, 'carts: 1 record\n']);
});

test.for([
  ['carts', []],
  ['vanishing', ['vanishing-00001.jsonl.gz']],
] as const)('leaves out the bucket %s, which is deleted during the backup', async ([bucket, files]) => {
  const path = join(directory, `deleted-${bucket}`);
  current = { epoch: 7, buckets: [bucket, 'default'] };
  maps = bucket === 'carts' ? [8] : [];
  const made = await runCommandLine(endpoint, ['backup', path]);
  expect([made.code, made.out]).toEqual([0, 'default: 1 record\n']);
  expect(made.err).toContain(`bucket ${bucket} was deleted after the backup started`);
  expect(readdirSync(path).sort()).toEqual(['backup.json', 'default-00001.jsonl.gz', ...files]);
  expect(await runCommandLine(endpoint, ['restore', path, '--check', '-b', bucket])).toMatchObject({
    code: 2,
    err: expect.stringContaining(`the backup has no bucket ${bucket}`),
  });
  expect((await runCommandLine(endpoint, ['restore', path, '--settings'])).out).not.toContain(bucket);
});

test('a resumed backup has the buckets that the cluster has now', async () => {
  const path = join(directory, 'resumed');
  const savedKey = (bucket: string): string => {
    const [, record = ''] = String(gunzipSync(readFileSync(join(path, `${bucket}-00001.jsonl.gz`)))).split(
      '\n',
    );
    return atob(JSON.parse(record).key.key);
  };
  maps = [];
  current = { epoch: 7, buckets: ['default', 'carts', 'old', 'denied'] };
  expect((await runCommandLine(endpoint, ['backup', path])).code).toBe(1);
  // Under the same map, the finished buckets are not read again.
  expect((await runCommandLine(endpoint, ['backup', path])).err).not.toContain('saved again');

  current = { epoch: 12, buckets: ['default', 'carts', 'orders'] };
  const { code, out, err } = await runCommandLine(endpoint, ['backup', path]);
  expect([code, out]).toEqual([0, 'default: 1 record\ncarts: 1 record\norders: 1 record\n']);
  expect(err).toContain('bucket old was deleted after the backup started');
  expect(['default', 'carts', 'orders'].map(savedKey)).toEqual(['of-map-7', 'of-map-12', 'of-map-12']);
  expect(savedKey('earlier-7/carts')).toBe('of-map-7');
  const { configuration } = JSON.parse(readFileSync(join(path, 'backup.json'), 'utf8'));
  expect(configuration.buckets).toContainEqual({ name: 'orders' });
  expect((await runCommandLine(endpoint, ['restore', path, '--check'])).out).toContain('valid: 3 records');
});

test.for(['gs://acme/shop', 'S3://acme/shop', 's3:/acme/shop'])(
  'does not take %s for a local directory',
  async (url) => {
    expect(await runCommandLine(endpoint, ['backup', url])).toMatchObject({
      code: 2,
      err: expect.stringContaining('is a URL, but a backup directory must be a local path'),
    });
  },
);

test("a backup is dated by the cluster's clock", async () => {
  current = { epoch: 7, buckets: ['carts'] };
  const made = await runCommandLine(endpoint, ['backup', join(directory, 'dated'), '--json']);
  const sameDay = expect.stringContaining(clusterTime.slice(0, 10));
  expect(made.json()).toMatchObject({ begun: sameDay, finished: sameDay });
});

test('a node without its peers is backed up only with --allow-incomplete, which is not a success', async () => {
  const path = join(directory, 'survivor');
  current = { epoch: 7, buckets: ['carts'] };
  reachesPeers = false;
  onTestFinished(() => {
    reachesPeers = true;
  });
  const rejected = await runCommandLine(endpoint, ['backup', path]);
  expect([rejected.code, rejected.err]).toEqual([
    1,
    expect.stringMatching(/only n1 can be reached.*--allow-incomplete/s),
  ]);
  const made = await runCommandLine(endpoint, ['backup', path, '--allow-incomplete']);
  expect([made.code, made.out, made.err]).toEqual([
    1,
    'carts: 1 record\n',
    expect.stringContaining('the backup may be incomplete'),
  ]);
  const restored = await runCommandLine(endpoint, ['restore', path]);
  expect([restored.code, restored.err]).toEqual([2, expect.stringContaining('--allow-incomplete')]);
  const scheduled = await runCommandLine(endpoint, [
    'backup',
    '--repo',
    path,
    '--every',
    '1h',
    '--allow-incomplete',
  ]);
  expect([scheduled.code, scheduled.err]).toEqual([
    2,
    expect.stringContaining("can't be combined with --every"),
  ]);
});

test.for(['carts', 'denied'])(
  'a backup is not finished on a cluster that has been rebuilt, if its last bucket is %s',
  async (last) => {
    const path = join(directory, `rebuilt-${last}`);
    current = { epoch: 7, buckets: ['slow', last] };
    duringSlowExport = async () => void identity++;
    for (const _ of ['during the backup', 'before it is resumed']) {
      const { code, err } = await runCommandLine(endpoint, ['backup', path]);
      expect([code, err]).toEqual([2, expect.stringContaining('the cluster has been rebuilt')]);
    }
    // A backup that is killed before its final check must not leave a finished bucket behind either.
    expect((await readManifest(path))?.buckets.filter(({ isDone }) => isDone)).toEqual([]);
    expect(await runCommandLine(endpoint, ['restore', path, '-b', 'slow'])).toMatchObject({
      code: 2,
      err: expect.stringMatching(/may be incomplete, because the cluster was rebuilt.*--allow-incomplete/s),
    });
  },
);

test('import and restore name the other command when they get its input', async () => {
  const path = join(directory, 'mixed-up');
  current = { epoch: 7, buckets: ['carts'] };
  await runCommandLine(endpoint, ['backup', path]);
  expect((await runCommandLine(endpoint, ['import', path])).err).toContain(`kindred restore ${path}`);
  const file = join(path, 'carts-00001.jsonl.gz');
  expect((await runCommandLine(endpoint, ['restore', file])).err).toContain(`kindred import ${file}`);
});

test('a failing bucket neither delays nor prevents the backup of the others', async () => {
  const path = join(directory, 'partial');
  current = { epoch: 7, buckets: ['remote', 'denied', 'carts'] };
  unreachable.add('remote');
  requested.length = 0;
  const made = await runCommandLine(endpoint, ['backup', path, '--json']);
  expect(requested).toEqual(['remote', 'denied', 'carts', 'remote', 'denied']);
  expect([made.code, made.json()]).toMatchObject([
    1,
    {
      finished: null,
      buckets: [{ done: true }, { done: false }, { done: true }],
      notes: expect.arrayContaining(['bucket denied could not be saved: needs inspect']),
      error: { code: 'PERMISSION_DENIED' },
    },
  ]);
  expect((await runCommandLine(endpoint, ['restore', path, '--check'])).code).toBe(2);
  expect((await runCommandLine(endpoint, ['restore', path, '--check', '-b', 'carts'])).code).toBe(0);
});

test.each([
  ['truncated', (file: string) => truncateSync(file, 20)],
  ['missing', (file: string) => rmSync(file)],
])('a resumed backup saves a bucket again if its file is %s', async (name, corrupt) => {
  const path = join(directory, name);
  current = { epoch: 7, buckets: ['default', 'carts', 'denied'] };
  await runCommandLine(endpoint, ['backup', path, '--local']);
  corrupt(join(path, 'default-00001.jsonl.gz'));
  current.buckets.pop();
  const { code, err } = await runCommandLine(endpoint, ['backup', path]);
  expect((await runCommandLine(endpoint, ['restore', path, '--check'])).out).toContain('valid: 2 records');
  expect([code, err]).toEqual([0, expect.stringContaining('bucket default is saved again')]);
  expect(err.match(/\w+(?= was read with --local)/g)).toEqual(['carts']);
});

test('a backup that wakes up leaves the directory alone after another run has finished it', async () => {
  const path = join(directory, 'shared');
  const contents = (): unknown[] =>
    readdirSync(path)
      .sort()
      .map((name) => [name, readFileSync(join(path, name))]);
  current = { epoch: 7, buckets: ['carts', 'slow', 'users'] };
  let second: unknown;
  let finished: unknown;
  duringSlowExport = async () => {
    second = await runCommandLine(endpoint, ['backup', path]);
    finished = contents();
  };
  const first = await runCommandLine(endpoint, ['backup', path]);
  expect(second).toMatchObject({ code: 0 });
  expect([first.code, first.err]).toEqual([2, expect.stringContaining('another backup has taken over')]);
  expect(contents()).toEqual(finished);
});

test('a run that may not use the directory does not stop the backup that is using it', async () => {
  const path = join(directory, 'contested');
  current = { epoch: 7, buckets: ['slow'] };
  duringSlowExport = async () => {
    current.epoch = 6;
    await runCommandLine(endpoint, ['backup', path]);
  };
  expect((await runCommandLine(endpoint, ['backup', path])).code).toBe(0);
});

test('of several backups that start together, one succeeds', async () => {
  const path = join(directory, 'together');
  current = { epoch: 7, buckets: ['carts', 'users'] };
  const runs = await Promise.all([1, 2, 3, 4].map(() => runCommandLine(endpoint, ['backup', path])));
  expect(runs.map(({ code }) => code).sort()).toEqual([0, 2, 2, 2]);
  expect((await runCommandLine(endpoint, ['restore', path, '--check'])).out).toContain('valid: 2 records');
});
