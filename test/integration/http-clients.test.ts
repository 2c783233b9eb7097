/**
 * Runs the programs in clients/recipes/http, which use third-party HTTP and Connect clients. The first run installs their tools.
 *
 * @module-tag slow
 */

import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { root, runCommand } from '../../tools/command.ts';
import { RealCluster } from '../support/clusters/real-cluster.ts';

/** The exit code of the script if the example's language isn't installed. */
const languageMissing = 3;
const timeoutMs = 600_000;
let cluster: RealCluster;

beforeAll(async () => {
  cluster = await RealCluster.start({ nodes: 1, engine: 'memory', flags: ['--set', 'http.api=true'] });
});
afterAll(() => cluster[Symbol.asyncDispose]());

test.for(['openapi-python', 'openapi-typescript', 'connect-go', 'connect-python', 'java'])(
  '%s puts, gets, lists and resolves a conflict',
  { timeout: 2 * timeoutMs },
  async (example, { skip }) => {
    const url = `http://127.0.0.1:${cluster.nodes[0]?.ports.http}`;
    const script = join(root, 'clients/recipes/http/run');
    const { exitCode, stdout, output } = await runCommand(script, [example, url], { timeoutMs });
    if (exitCode === languageMissing && process.env['CONFORMANCE_CLIENTS'] !== 'all') skip(output);
    expect(exitCode, output).toBe(0);
    expect(stdout.trimEnd().split('\n')).toEqual([
      'siblings: milk,bread milk,eggs',
      'merged: bread,eggs,milk',
      `key: ${example}/cart`,
      expect.stringMatching(/^error: \w*BUCKET_UNKNOWN \w*not_applied$/i),
    ]);
  },
);
