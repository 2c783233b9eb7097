/**
 * `kindred cluster init` with real processes and TLS. The simulated scenarios cover the rules of a founding.
 *
 * @module-tag slow
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { BedCertificates } from '../../clients/conformance/bed-certificates.ts';
import { quickFlags, RealCluster } from '../support/clusters/real-cluster.ts';
import { testWithAndWithoutShards } from '../support/clusters/with-shards.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';

testWithAndWithoutShards('an authenticated caller founds the cluster, and only once', {}, async (shards) => {
  const directory = mkdtempSync(join(tmpdir(), 'kindred-init-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  const certificates = await BedCertificates.make(directory);
  await using cluster = await RealCluster.plan({
    nodes: 2,
    shards,
    flags: quickFlags,
    waitsForInit: true,
    credentials: certificates.clientCredentials,
    of: (id) => ({ flags: certificates.flagsOf(id) }),
  });
  const credentials = { ...certificates.environment } as Record<string, string>;
  const kindred = (line: string, environment = credentials) =>
    runCommandLine(cluster.node('n1').address, line.split(' '), { environment });
  const errorOf = (line: string, environment?: Record<string, string>) =>
    expect.poll(async () => (await kindred(line, environment)).err);

  cluster.node('n1').start();
  await errorOf('cluster init --timeout 3s').toMatch(
    /error: the node has no data, and is waiting for n2\b.*"kindred cluster init" can found a new cluster only once every member is up/,
  );
  cluster.node('n2').start();
  await errorOf('status').toContain('waiting for "kindred cluster init"');
  const stranger = await kindred('cluster init', { KINDRED_CA: credentials['KINDRED_CA'] as string });
  expect(stranger).toMatchObject({ code: 1, err: expect.stringContaining('certificate') });
  await errorOf('get key').toContain('waiting for "kindred cluster init"');

  expect(await kindred('cluster init')).toMatchObject({ code: 0, out: 'founded the cluster test\n' });
  expect(await kindred('put key value --timeout 60s')).toMatchObject({ code: 0 });
  await cluster.node('n1').kill('SIGKILL');
  const repeated = kindred('cluster init');
  cluster.node('n1').start();
  expect(await repeated).toMatchObject({ code: 0, out: 'the cluster test already exists\n' });
});
