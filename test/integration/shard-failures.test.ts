/**
 * What a machine does when one of its shards, or its supervisor, crashes, hangs or can't start.
 *
 * @module-tag slow
 */

import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { expect, onTestFinished, test } from 'vitest';
import { Client } from '../../clients/typescript/src/index.ts';
import { freePortBase } from '../../tools/free-ports.ts';
import { program } from '../support/clusters/program.ts';
import { quickFlags, RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';
import { patientDetectorFlags } from '../support/clusters/tolerant-settings.ts';
import { Loops } from '../support/loops.ts';

const flags = [...quickFlags, ...patientDetectorFlags];

/** Returns 0 if the shard has no process. */
function pidOf({ pid }: { readonly pid?: number | undefined }, shard: string): number {
  return Number(spawnSync('pgrep', ['-P', `${pid}`, '-f', '--', `--node ${shard} `]).stdout);
}

function kill(pid: number, signal: NodeJS.Signals): void {
  expect(pid).toBeGreaterThan(0);
  process.kill(pid, signal);
}

function hasEnded(pid: number): boolean {
  return /^(Z|$)/.test(spawnSync('ps', ['-o', 'stat=', '-p', `${pid}`], { encoding: 'utf8' }).stdout.trim());
}

/** Kills a shard, and waits until its supervisor has noticed. */
async function crash(machine: RealNode, shard: string): Promise<void> {
  kill(pidOf(machine, shard), 'SIGKILL');
  await until(async () => machine.log.includes(`${shard} exited (signal SIGKILL)`));
}

/** Uses a new connection, and returns the status with the body. */
async function page(port: number, path: string): Promise<string> {
  const [response] = await once(get({ host: '127.0.0.1', port, path, agent: false }), 'response');
  return `${response.statusCode} ${Buffer.concat(await response.toArray())}`;
}

test('clients see no error while each shard of three machines is killed in turn', async () => {
  await using cluster = await RealCluster.start({ shards: 2, flags, settings: ['http.api=true'] });
  const client = new Client(cluster.nodes.map(({ address }) => address));
  onTestFinished(() => client.close());
  await client.put('default', 'page', 'text', { consistency: 'ALL' });
  let rounds = 0;
  await using load = new Loops(4, async (loop, iteration) => {
    const [key, value] = [`${loop}/${iteration % 50}`, `${iteration}`];
    const { context } = await client.get('default', key);
    await client.put('default', key, value, { context });
    // A put that is resent after a crash may be stored twice.
    const read = await client.get('default', key, { onConflict: 'PICK_LATEST' });
    expect(read.state === 'found' && read.value.text()).toBe(value);
    rounds++;
  });

  for (const machine of cluster.nodes) {
    for (const { id } of machine.members) {
      const roundsBefore = rounds;
      await crash(machine, id);
      do expect(await page(machine.ports.http, '/v1/buckets/default/keys/page')).toMatch(/^200 .*text/s);
      while ((await page(machine.ports.http, '/readyz?strict')) !== '200 ready\n');
      await cluster.ready();
      if (!load.isRunning) await load.stop();
      expect(rounds).toBeGreaterThan(roundsBefore);
    }
  }
});

test('a shard that hangs does not outlive its machine, which can then restart', async () => {
  await using cluster = await RealCluster.start({ nodes: 1, shards: 2, flags });
  const machine = cluster.node(0);
  const shards = machine.members.map(({ id }) => pidOf(machine, id));
  onTestFinished(() => {
    for (const pid of shards) if (!hasEnded(pid)) kill(pid, 'SIGKILL');
  });
  kill(shards[0] as number, 'SIGSTOP');
  kill(machine.pid as number, 'SIGKILL');
  await machine.exited;
  await until(async () => shards.every(hasEnded), 30_000);
  machine.start();
  await machine.ready();
});

test('a machine exits if one shard cannot start, but retries a shard that has served before', async () => {
  await using cluster = await RealCluster.plan({ nodes: 1, shards: 2, flags });
  const machine = cluster.node(0);
  const [first, second] = machine.members as [RealNode, RealNode];
  const squatter = createServer((socket) => socket.destroy());
  onTestFinished(() => void squatter.close());
  await once(squatter.listen(second.ports.client, '127.0.0.1'), 'listening');
  machine.start();
  expect(await machine.exited).toBe(4);
  expect(machine.log).toContain('machine n1 is stopping, because its shard n1-1 could not start');

  await once(squatter.close(), 'close');
  machine.start();
  await machine.ready();
  const pid = pidOf(machine, second.id);
  // The supervisor must not restart the shard before the port is taken.
  kill(machine.pid as number, 'SIGSTOP');
  kill(pid, 'SIGKILL');
  await until(async () =>
    Boolean(await once(squatter.listen(second.ports.client, '127.0.0.1'), 'listening')),
  );
  kill(machine.pid as number, 'SIGCONT');
  await until(async () => machine.log.includes('n1-1 exited (exit code 4); restarting it'));
  squatter.close();
  await machine.ready();

  expect(await machine.kill('SIGTERM')).toBe(0);
  rmSync(second.data, { recursive: true });
  renameSync(first.data, second.data);
  machine.start();
  expect(await machine.exited).toBe(3);
  expect(machine.log).toContain('belongs to node n1-0');
});

test("a machine doesn't start on the disk of another", async () => {
  await using cluster = await RealCluster.start({ nodes: 1, shards: 2, flags });
  const machine = cluster.node(0);
  await machine.kill('SIGTERM');
  machine.start(['--node', 'n2', '--member', 'n2@127.0.0.2#2']);
  expect(await machine.exited).toBe(3);
  expect(JSON.parse(machine.log).msg).toContain('belongs to machine n1');
});

test("a joining machine shares a stopped machine's directory, unless it is already a member", async () => {
  await using cluster = await RealCluster.start({ nodes: 2, shards: 2, flags });
  const [seed, machine] = cluster.nodes as [RealNode, RealNode];
  await machine.kill('SIGTERM');
  const { client, peer, http } = machine.ports;
  const joinAs = (id: string): void =>
    machine.start([
      '--join',
      `127.0.0.1:${seed.ports.peer}`,
      '--node',
      id,
      '--member',
      `${id}@127.0.0.1:${client}:${peer}:${http}#2`,
    ]);
  joinAs('n3');
  await until(async () => !machine.isRunning || machine.log.includes('n3 is waiting to be added'));
  expect(await machine.kill('SIGTERM'), machine.log).toBe(0);

  for (const { data } of machine.members) renameSync(data, `${data}-other`);
  joinAs('n2');
  expect(await machine.exited).toBe(3);
  expect(machine.log).toContain('which would start empty');
});

test('a machine exits with 0 if it is stopped while its shards are loading', async () => {
  const waitsForever =
    'data:text/javascript,if (process.argv.includes("n1-1")) await new Promise(() => setInterval(Date, 1000))';
  await using cluster = await RealCluster.plan({
    nodes: 1,
    shards: 2,
    flags,
    nodeFlags: ['--import', waitsForever],
  });
  const machine = cluster.node(0);
  machine.start();
  await until(async () => pidOf(machine, 'n1-1') > 0);
  expect(await machine.kill('SIGTERM')).toBe(0);
});

test("a shard restarts with its machine's settings and the current certificate", async () => {
  const cwd = mkdtempSync(join(tmpdir(), 'kindred-shard-failures-'));
  onTestFinished(() => rmSync(cwd, { recursive: true, force: true }));
  const certs = (...args: string[]): void =>
    expect(spawnSync(process.execPath, [program, 'certs', ...args], { cwd }).status).toBe(0);
  certs('init');
  certs('node', 'a', '--host', '127.0.0.1');
  const port = await freePortBase(3);
  const tls = { certificate: 'a.crt', key: 'a.key', ca: 'certs/ca.crt' };
  const settings = {
    cluster: { partitions: 16 },
    members: [
      {
        id: 'a',
        host: '127.0.0.1',
        client_port: port,
        peer_port: port + 100,
        http_port: port + 200,
        shards: 2,
      },
    ],
    initial_cluster_state: 'new',
    tls: { ...tls, clients: 'optional', client_certificates: 'optional' },
  };
  for (const name of [tls.certificate, tls.key]) renameSync(join(cwd, 'certs', name), join(cwd, name));
  // A pipe can be read only once.
  writeFileSync(join(cwd, 'kindred.yaml'), JSON.stringify(settings));
  const command = 'exec "$0" "$1" server --config /dev/stdin < <(cat kindred.yaml)';
  const machine = spawn('bash', ['-c', command, process.execPath, program], {
    cwd,
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const closed = once(machine, 'close');
  onTestFinished(async () => void (machine.kill('SIGTERM') && (await closed)));
  let log = '';
  for (const stream of [machine.stdout, machine.stderr]) stream.on('data', (chunk) => (log += chunk));
  const isWhole = async (): Promise<boolean> => (await page(port + 200, '/readyz?strict')) === '200 ready\n';
  await until(async () => machine.exitCode !== null || (await isWhole()));
  expect(machine.exitCode, log).toBe(null);

  // The shard crashes in the middle of a rotation, when the key doesn't match the certificate.
  certs('node', 'a', '--host', '127.0.0.1');
  copyFileSync(join(cwd, 'certs/a.key'), join(cwd, tls.key));
  kill(pidOf(machine, 'a-1'), 'SIGKILL');
  await until(async () => log.includes('a-1 exited (exit code 2); restarting it'));
  copyFileSync(join(cwd, 'certs/a.crt'), join(cwd, tls.certificate));
  await until(isWhole);
  const socket = connect({ host: '127.0.0.1', port: port + 202, ca: readFileSync(join(cwd, tls.ca)) });
  await once(socket, 'secureConnect');
  expect(readFileSync(join(cwd, tls.certificate), 'utf8')).toContain(`${socket.getPeerX509Certificate()}`);
  socket.destroy();
  for (const line of log.split('\n').slice(0, -1)) expect(JSON.parse(line)).toHaveProperty('msg');
});

test('a machine names the only directory that a storage failure concerns', async () => {
  const fails = 'data:text/javascript,if (process.argv.includes("n1-1")) process.exit(3)';
  await using cluster = await RealCluster.plan({
    nodes: 1,
    shards: 2,
    flags,
    nodeFlags: ['--import', fails],
  });
  const machine = cluster.node(0);
  machine.start();
  expect(await machine.exited).toBe(3);
  expect(machine.log).toContain(`empty only ${machine.members[1]?.data}`);
});

test("a shard's plain text becomes JSON in the machine's log", async () => {
  const prints =
    'data:text/javascript,if (process.argv.includes("n1-1")) { console.error("\\nno memory"); process.exit(2); }';
  await using cluster = await RealCluster.plan({
    nodes: 1,
    shards: 2,
    flags,
    nodeFlags: ['--import', prints],
  });
  const machine = cluster.node(0);
  machine.start();
  expect(await machine.exited).toBe(2);
  const lines = machine.log
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line));
  expect(lines).toContainEqual(expect.objectContaining({ level: 'error', node: 'n1-1', msg: 'no memory' }));
});
