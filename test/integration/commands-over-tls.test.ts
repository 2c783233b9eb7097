/**
 * Runs the bulk and administrative commands as production does: over TLS, with client certificates, through a machine's port.
 *
 * @module-tag slow
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createClient } from 'nice-grpc';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { BedCertificates } from '../../clients/conformance/bed-certificates.ts';
import { LongRunning_State, OperationServiceDefinition } from '../../src/gen/kindred/v1/operation.ts';
import { ClusterClient } from '../../src/toolkit/client/client.ts';
import { quickFlags, RealCluster, type RealNode } from '../support/clusters/real-cluster.ts';
import { waitForEveryNode } from '../support/fakes/patient-status.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';

const rowCount = 3_000;
/** Some values span many TLS records and HTTP/2 frames. */
const rows = Array.from({ length: rowCount }, (_, index) => ({
  key: `order/${index}`,
  value: `${index} `.repeat(index % 500 === 0 ? 20_000 : 5),
}));

let directory: string;
let certificates: BedCertificates;
let cluster: RealCluster;

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'kindred-tls-'));
  certificates = await BedCertificates.make(join(directory, 'certs'));
  cluster = await RealCluster.start({
    nodes: 2,
    shards: 2,
    flags: quickFlags,
    credentials: certificates.clientCredentials,
    of: (id) => ({ flags: certificates.flagsOf(id) }),
  });
});

afterAll(async () => {
  await cluster[Symbol.asyncDispose]();
  rmSync(directory, { recursive: true, force: true });
});

/** Returns the output of a command, which must succeed. */
async function kindred(args: readonly string[], input = ''): Promise<string> {
  const environment = { ...certificates.environment } as Record<string, string>;
  const { code, out, err } = await runCommandLine(cluster.node(0).address, [...args, '--timeout', '60s'], {
    input,
    environment,
  });
  expect(code, `${args.join(' ')}: ${err}${out.slice(-1_000)}`).toBe(0);
  return out;
}

async function expectRows(bucket: string): Promise<void> {
  const lines = (await kindred(['export', bucket, '--format', 'jsonl'])).trim().split('\n');
  const stored = new Map(lines.map((line) => JSON.parse(line)).map(({ key, value }) => [key, value]));
  expect(
    rows.filter(({ key, value }) => stored.get(key) !== value).map(({ key }) => key),
    bucket,
  ).toEqual([]);
  expect(lines).toHaveLength(rowCount);
}

test('the bulk commands lose no row', async () => {
  for (const name of ['orders', 'copy']) await kindred(['bucket', 'create', name]);
  await kindred(
    ['import', '-b', 'orders', '--format', 'jsonl'],
    rows.map((row) => JSON.stringify(row)).join('\n'),
  );
  const [folder, file] = [join(directory, 'backup'), join(directory, 'orders.gz')];
  const repository = ['--repo', join(directory, 'repository')];
  const [keys, count] = await Promise.all([
    kindred(['scan', '-b', 'orders']),
    kindred(['count', '-b', 'orders']),
    kindred(['export', 'orders', '--output', file]),
    kindred(['backup', folder]),
    kindred(['backup', ...repository, '--no-encryption']),
    expectRows('orders'),
  ]);
  expect([keys.trim().split('\n').length, Number(count)]).toEqual([rowCount, rowCount]);

  await Promise.all([
    kindred(['import', file, '-b', 'copy']),
    kindred(['restore', folder, '-b', 'orders', '--into', 'restored']),
    kindred(['restore', ...repository, '-b', 'orders', '--into', 'from-repository']),
  ]);
  expect(await kindred(['delete', '-b', 'orders', '--prefix', 'order/2'])).toBe('1111 keys deleted\n');
  await kindred(['rewind', folder, '-b', 'orders', '--confirm', 'orders']);
  await Promise.all(['orders', 'copy', 'restored', 'from-repository'].map(expectRows));
});

test('none of many concurrent calls fails', async () => {
  const bench = ['bench', '--duration', '2s', '--keys', '500', '--concurrency', '16'];
  await kindred(bench);
  await kindred([...bench, '--pipeline']);
});

test("the administrative commands need only the machine's port", async () => {
  waitForEveryNode();
  using direct = vi.spyOn(ClusterClient.prototype, 'at');
  await expect
    .poll(() => kindred(['status']), { timeout: 600_000, interval: 1_000 })
    .toContain('2 of 2 machines up');
  expect((await kindred(['repair', '--node', 'n2', '--watch'])).match(/^n\d-\d/gm)).toEqual(['n2-0', 'n2-1']);
  expect((await kindred(['repair', '--cancel'])).match(/no repair is running/g)).toHaveLength(4);
  await kindred(['top']);
  await kindred(['divergence', '--sample', '10']);
  expect(new Set(direct.mock.calls.map(([endpoint]) => endpoint))).toEqual(
    new Set([cluster.node(0).address]),
  );
});

test("a machine's port stands for all its shards, and a shard's port for that shard", async () => {
  const machine = cluster.node(0);
  const operationsAt = ({ channel }: RealNode) => createClient(OperationServiceDefinition, channel);
  const { id = '', nodeId } = (await operationsAt(machine).startRepair({ dryRun: true })).operation ?? {};
  expect(nodeId).toBe('n1');
  const updates = await Array.fromAsync(operationsAt(cluster.node(1)).watchOperation({ id }));
  expect(updates.at(-1)?.operation?.state).toBe(LongRunning_State.STATE_DONE);
  for (const node of [machine, ...machine.members])
    expect((await operationsAt(node).listOperations({})).operations[0]?.nodeId).toBe(node.id);
});
