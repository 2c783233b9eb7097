/**
 * What a service manager sees of a node: the report that it has started, and its exit.
 *
 * @module-tag slow
 */

import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { freePortBase, freePorts } from '../../tools/free-ports.ts';
import { program } from '../support/clusters/program.ts';
import { quickFlags, RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';
import { testWithAndWithoutShards } from '../support/clusters/with-shards.ts';
import { Conversation } from '../support/docs/conversation.ts';

function temporaryFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'kindred-start-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

function preload(source: string): readonly string[] {
  return ['--import', `data:text/javascript,${encodeURIComponent(source)}`];
}

/** Replaces `systemd-notify` for the node's later starts. The result tells whether the node has called it. */
function watchReport(node: RealNode): () => Promise<boolean> {
  const folder = temporaryFolder();
  const report = join(folder, 'report');
  writeFileSync(join(folder, 'systemd-notify'), '#!/bin/sh\n: >"$NOTIFY_SOCKET"\n', { mode: 0o755 });
  node.environment = { NOTIFY_SOCKET: report, PATH: `${folder}${delimiter}${process.env['PATH']}` };
  return async () => existsSync(report);
}

const options = { nodes: 1, flags: quickFlags, standalone: true } as const;

testWithAndWithoutShards('a node on a copied disk reports its start while it waits', {}, async (shards) => {
  await using cluster = await RealCluster.start({ ...options, nodes: 2, shards });
  for (const node of cluster.nodes) await node.kill('SIGTERM');
  const node = cluster.node(0);
  renameSync(node.data, `${node.data}.old`);
  cpSync(`${node.data}.old`, node.data, { recursive: true });
  const hasReported = watchReport(node);
  node.start();
  await until(hasReported);
  expect(node.log).toContain('will not serve requests until');
});

test('a joining node reports its start while no seed responds', async () => {
  await using cluster = await RealCluster.plan(options);
  const node = cluster.node(0);
  const hasReported = watchReport(node);
  node.start(['--join', `127.0.0.1:${await freePorts(1)}`]);
  await until(hasReported);
  expect(node.log).toContain('cannot join through');
});

testWithAndWithoutShards('a node reports its start while DNS is silent', {}, async (shards) => {
  const nodeFlags = preload(`
    import dns from 'node:dns';
    import { syncBuiltinESMExports } from 'node:module';
    dns.lookup = dns.promises.lookup = () => new Promise(() => setInterval(() => {}, 1000));
    syncBuiltinESMExports();`);
  const network = { hostOf: () => 'n1.invalid' };
  await using cluster = await RealCluster.plan({
    ...options,
    shards,
    nodeFlags,
    network,
    settings: ['insecure=true'],
  });
  const node = cluster.node(0);
  const hasReported = watchReport(node);
  node.start();
  await until(hasReported);
  expect(node.log).not.toContain('serves clients');
});

testWithAndWithoutShards('a start that fails is not reported', {}, async (shards) => {
  await using cluster = await RealCluster.plan({ ...options, shards });
  const node = cluster.node(0);
  const hasReported = watchReport(node);
  const missing = join(cluster.directory, 'missing');
  node.start(['certificate', 'key', 'ca'].flatMap((name) => ['--set', `tls.${name}=${missing}`]));
  expect(await node.exited).toBe(2);
  expect(node.log).toContain(missing);
  expect(await hasReported()).toBe(false);
});

/** Blocks a thread of libuv's pool permanently, as a hung disk or a silent DNS server does. An ordinary exit would wait for it. */
function blockThread(): readonly string[] {
  const pipe = join(temporaryFolder(), 'pipe');
  execFileSync('mkfifo', [pipe]);
  return preload(`import { open } from 'node:fs'; open(${JSON.stringify(pipe)}, () => {});`);
}

testWithAndWithoutShards('a node that has stopped exits while a thread is blocked', {}, async (shards) => {
  await using cluster = await RealCluster.start({ ...options, shards, nodeFlags: blockThread() });
  const node = cluster.node(0);
  node.signal('SIGTERM');
  await until(async () => !node.isRunning);
  expect(await node.exited).toBe(0);
  expect(node.timesLogged('"msg":"stopped"')).toEqual(node.members.map(() => 1));
});

test('kindred dev exits while a thread is blocked, and deletes its temporary data', async () => {
  const folder = temporaryFolder();
  const flags = ['--ephemeral', '--nodes', '1', '--port-base', `${await freePortBase(1)}`];
  const dev = new Conversation(process.execPath, [...blockThread(), program, 'dev', ...flags], {
    TMPDIR: folder,
  });
  onTestFinished(() => dev.end('SIGKILL'));
  await dev.until((line) => line.includes('serves clients'), 0);
  dev.process.kill('SIGTERM');
  await dev.until((line) => line.endsWith('stopped'), 0);
  await until(async () => dev.process.exitCode !== null);
  expect(dev.process.exitCode).toBe(0);
  expect(readdirSync(folder)).toEqual([]);
});
