/** What `kindred backup --repo` reports when a scripted node hangs, lacks a proof or has another time. */

import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type CallContext, Status } from 'nice-grpc';
import { expect, onTestFinished, test, vi } from 'vitest';
import { runCommandLine } from '../../../test/support/fakes/scripted-node.ts';
import { reject, ScriptedServer } from '../../../test/support/grpc/scripted-server.ts';
import { repositoryEnv } from '../../backup/repository/open-repository.ts';
import { AccessServiceDefinition } from '../../gen/kindred/v1/access.ts';
import { ClusterServiceDefinition } from '../../gen/kindred/v1/cluster.ts';
import { ExportServiceDefinition } from '../../gen/kindred/v1/export.ts';
import { ProbeServiceDefinition, TopologyServiceDefinition } from '../../gen/kindred/v1/topology.ts';
import { ErrorReason } from '../../gen/kindred/v1/types.ts';

const records = [{ key: { bucket: 'ledger', key: Buffer.from('a') } }];

async function scripted(script: object) {
  const configuration = {
    cluster: { id: 'shop', partitions: 8 },
    members: [{}],
    buckets: [{ name: 'ledger', conflict_policy: 'linearizable' }],
  };
  const server = new ScriptedServer(
    [
      AccessServiceDefinition,
      ClusterServiceDefinition,
      ExportServiceDefinition,
      ProbeServiceDefinition,
      TopologyServiceDefinition,
    ],
    {
      exportConfiguration: async () => ({ configuration: JSON.stringify(configuration) }),
      getTopology: async () => ({ topology: { epoch: 7 } }),
      getAccess: async () => ({}),
      ...script,
    },
  );
  await server.listen();
  const repo = mkdtempSync(join(tmpdir(), 'kindred-repository-'));
  onTestFinished(() => {
    server.close();
    rmSync(repo, { recursive: true });
  });
  const run = (...words: string[]) => runCommandLine(server.address, [...words, '--repo', repo]);
  return { repo, run, backUp: () => run('backup', '--no-encryption') };
}

test('an unproven backup is stored, but fails, and a restore needs --allow-unproven', async () => {
  let proven = true;
  const { run, backUp } = await scripted({
    async *export() {
      yield { records, done: true, proof: { proven, reason: 'node n2 restarted' } };
    },
  });
  const [, finished] = /finished at (\S+):/.exec((await backUp()).out) ?? [];
  proven = false;
  const warning = 'bucket ledger may hold part of a transaction, because node n2 restarted';
  expect(await backUp()).toMatchObject({ code: 1, err: expect.stringContaining(warning) });
  expect((await run('restore', '--list')).out).toMatch(/ ok\n.* unproven\n$/);
  expect(await run('restore', '--check')).toMatchObject({ code: 0, err: `${warning}\n` });
  const rejected = await run('restore');
  expect(rejected.code).toBe(2);
  expect(rejected.err).toContain(
    `add --allow-unproven\n  To use an earlier, proven backup: --at ${finished}`,
  );
  for (const flags of [['--allow-unproven'], ['--at', String(finished)]])
    expect((await run('restore', ...flags)).err).toContain('restoring the backup that started at');
});

test('Ctrl-C ends a backup without adding anything', async () => {
  const { repo, backUp } = await scripted({
    async *export(_: unknown, { signal }: CallContext) {
      yield { records };
      process.emit('SIGINT');
      await new Promise((resolve) => signal.addEventListener('abort', resolve));
    },
  });
  expect(await backUp()).toMatchObject({
    code: 1,
    err: expect.stringContaining('interrupted, so no backup was added'),
  });
  expect(readdirSync(repo)).toEqual([]);
});

test('a bucket that is deleted during the scan is reported and left out', async () => {
  const { backUp } = await scripted({
    async *export(_: unknown, context: CallContext) {
      yield { records };
      reject(context, Status.NOT_FOUND, 'gone', {
        reason: ErrorReason.ERROR_REASON_BUCKET_UNKNOWN,
        topologyEpoch: 8,
      });
    },
  });
  expect(await backUp()).toMatchObject({
    code: 0,
    out: expect.stringMatching(/^full backup of 0 records/),
    err: expect.stringContaining('bucket ledger was deleted during the backup'),
  });
});

async function* provenExport() {
  yield { records, done: true, proof: { proven: true } };
}

test('a backup that is dated in the future does not hide later ones', async () => {
  const { run, backUp } = await scripted({ export: provenExport });
  const wallMicros = (Date.now() + 30 * 86_400_000) * 1000;
  const clock = vi.spyOn(repositoryEnv.clock, 'wallMicros').mockReturnValue(wallMicros);
  await backUp().finally(() => clock.mockRestore());
  const { begun } = (await run('backup', '--no-encryption', '--json')).json();
  expect(await run('restore', '--check')).toMatchObject({
    out: expect.stringContaining(String(begun)),
    err: expect.stringContaining('dated in the future'),
  });
});

test('the reader of a backup that was made with --local gets a warning', async () => {
  const { run } = await scripted({ export: provenExport });
  await run('backup', '--no-encryption', '--local');
  expect((await run('restore', '--check')).err).toContain('bucket ledger was read with --local');
});

test("the clock is compared with the node's", async () => {
  const { backUp } = await scripted({
    probe: async () => ({ clockMicros: (Date.now() - 86_400_000) * 1000 }),
  });
  expect(await backUp()).toMatchObject({ code: 1, err: expect.stringContaining("ahead of the cluster's") });
});
