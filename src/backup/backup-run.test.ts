import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { ClusterClient } from '../toolkit/client/client.ts';
import { CallFailure } from '../toolkit/client/failure.ts';
import { WorkDirectory } from '../toolkit/work-directory.ts';
import type { BackupManifest } from './backup-folder.ts';
import { runBackup } from './backup-run.ts';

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
    const manifest = { cluster: 'shop', buckets } as unknown as BackupManifest;
    const clock = { now: () => '' };
    const options = { clock, signal: new AbortController().signal, note: () => {}, onProgress: () => {} };
    const { failures } = await WorkDirectory.use(
      { parent: directory, subject: 'backup', takenOver: '' },
      (work) => runBackup(client, work, manifest, options),
    );
    expect([[...failures.keys()], waits]).toEqual([['a', 'b'], 1]);
  },
);
