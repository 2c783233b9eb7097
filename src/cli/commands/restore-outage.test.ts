// @module-tag gate

import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { devNull, tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { startLocalNodes } from '../../../test/support/clusters/local-nodes.ts';
import { runCommandLine } from '../../../test/support/fakes/scripted-node.ts';
import { failure, listing, serve } from '../../../test/support/fakes/scripted-s3.ts';

test('Ctrl-C ends a restore that is waiting for its storage', async () => {
  const cluster = await startLocalNodes(1, { cluster: { partitions: 8 } });
  const repo = mkdtempSync(join(tmpdir(), 'kindred-outage-'));
  onTestFinished(() => cluster.stop().finally(() => rmSync(repo, { recursive: true })));
  const { address } = cluster.node('n1');
  await runCommandLine(address, ['put', 'k', 'v']);
  await runCommandLine(address, ['backup', '--repo', repo, '--no-encryption']);
  const names = readdirSync(repo, { recursive: true, encoding: 'utf8' });
  const manifest = names.find((name) => name.endsWith('.json.gz')) as string;
  const { port, requests } = await serve(
    createServer(),
    listing([manifest]),
    (response) => response.end(readFileSync(join(repo, manifest))),
    (response) => {
      process.emit('SIGINT');
      failure(503, 'SlowDown')(response);
    },
  );
  vi.stubEnv('AWS_ACCESS_KEY_ID', 'test')
    .stubEnv('AWS_SECRET_ACCESS_KEY', 'test')
    .stubEnv('AWS_PROFILE', undefined);
  const environment = { HOME: devNull, AWS_ENDPOINT_URL: `http://127.0.0.1:${port}` };

  const words = ['restore', '--repo', 's3://acme/shop', '--allow-incomplete'];
  expect(await runCommandLine(address, words, { environment })).toMatchObject({
    code: 1,
    err: expect.stringContaining(
      'may omit records that were already stored. It is safe to run the restore again',
    ),
  });
  expect(requests).toEqual([...new Set(requests)]);
});
