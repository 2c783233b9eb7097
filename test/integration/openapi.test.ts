/**
 * Runs every Schemathesis check against a real node. The test is skipped where Schemathesis isn't installed. For a longer search, set
 * `SCHEMATHESIS_EXAMPLES` and `PROPERTY_SEED`.
 *
 * @module-tag slow
 */

import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { expect, test } from 'vitest';
import { quickFlags, RealCluster, type RealNode } from '../support/clusters/real-cluster.ts';

const hasSchemathesis = (process.env['PATH'] ?? '')
  .split(delimiter)
  .some((folder) => existsSync(join(folder, 'schemathesis')));

test.skipIf(!hasSchemathesis)('the node follows its OpenAPI document', async ({ signal }) => {
  const buckets = 'buckets=[{name: default, history: 3}, {name: strict, conflict_policy: linearizable}]';
  const flags = [...quickFlags, '--set', 'http.api=true', '--set', buckets];
  await using cluster = await RealCluster.start({ nodes: 1, engine: 'memory', flags });
  const [node] = cluster.nodes as [RealNode];
  const options = [
    ...['run', `http://127.0.0.1:${node.ports.http}/v1/openapi.json`, '--checks', 'all', '--no-color'],
    ...[
      '--seed',
      process.env['PROPERTY_SEED'] ?? '1',
      '--max-examples',
      process.env['SCHEMATHESIS_EXAMPLES'] ?? '10',
    ],
    ...['--generation-database', 'none', '--suppress-health-check', 'too_slow', '--request-timeout', '120'],
  ];
  const env = {
    ...process.env,
    SCHEMATHESIS_HOOKS: join(import.meta.dirname, 'openapi-hooks.py'),
    PYTHONDONTWRITEBYTECODE: '1',
    NO_PROXY: '127.0.0.1',
  };
  const [error, output] = await new Promise<[Error | null, string]>((resolve) => {
    execFile('schemathesis', options, { cwd: cluster.directory, env, signal }, (error, out, err) =>
      resolve([error, out + err]),
    );
  });
  expect(error, output).toBeNull();
  expect(output).toMatch(/Tested: 15\b/);
});
