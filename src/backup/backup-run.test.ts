import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { partial } from '../../test/support/fakes/partial.ts';
import type { ClusterClient } from '../toolkit/client/client.ts';
import { CallFailure } from '../toolkit/client/failure.ts';
import { WorkDirectory } from '../toolkit/work-directory.ts';
import type { BackupManifest } from './backup-folder.ts';
import { runBackup, withBackup } from './backup-run.ts';

test.each(['before', 'after'])(
  'waits only once for an outage that begins %s the first message',
  async (when) => {
    const directory = await mkdtemp(join(tmpdir(), 'kindred-backup-'));
    onTestFinished(() => rm(directory, { recursive: true }));
    let waits = 0;
    const outage: unknown = Object.create(CallFailure.prototype, {
      code: { value: 'UNAVAILABLE' },
      // A stream reads this delay when it starts to wait. The delay uses up the whole timeout, so the stream gives up at once.
      retryAfterMs: {
        get: () => {
          waits++;
          return 60_000;
        },
      },
    });
    const client: ClusterClient = {
      candidates: () => ['n1'],
      beginStream: () => undefined,
      withTimeouts: () => client,
      close: () => {},
      async *stream() {
        if (when === 'after')
          yield { records: [], corrections: [], resumeToken: Uint8Array.of(1), progress: 0, done: false };
        throw outage;
      },
    } as unknown as ClusterClient;
    const buckets = ['a', 'b'].map((name) => ({ name, files: [], resumeToken: '', isDone: false }));
    const manifest = { cluster: 'shop', configuration: { buckets }, buckets } as unknown as BackupManifest;
    const clock = { now: () => '' };
    const options = { clock, signal: new AbortController().signal, note: () => {}, onProgress: () => {} };
    const { failures } = await WorkDirectory.use(
      { parent: directory, subject: 'backup', takenOver: '' },
      (work) => runBackup(client, work, manifest, options),
    );
    expect([[...failures.keys()], waits]).toEqual([['a', 'b'], 1]);
  },
);

test.each([
  ['fstab', '//nas/backups DIRECTORY/share cifs nofail 0 0'],
  ['share.mount', '[Mount]\nWhat=//nas/backups\nWhere = DIRECTORY/share\n'],
])('writes nothing under a mount point of %s that is not mounted', async (name, text) => {
  const units = await mkdtemp(join(tmpdir(), 'kindred-backup-'));
  onTestFinished(() => rm(units, { recursive: true }));
  await writeFile(join(units, name), text.replace('DIRECTORY', units));
  await writeFile(join(units, 'mounts'), '');
  const mountTables = { expected: join(units, 'fstab'), mounted: join(units, 'mounts'), units };
  const options = { mountTables, note: () => {}, onCheck: () => {} };
  await expect(
    withBackup(partial<ClusterClient>({}), join(units, 'share/monday'), options, async () => {}),
  ).rejects.toThrow('is not mounted');
  expect(await readdir(units)).not.toContain('share');
});
