/**
 * `kindred server --nodes` runs the nodes of one host as child processes.
 *
 * @module-tag slow
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, totalmem } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, expect, test } from 'vitest';
import { chooseBudget } from '../../src/config/memory-budget.ts';
import { freePorts } from '../../tools/free-ports.ts';
import { program } from '../support/clusters/program.ts';
import { clientsOf } from '../support/grpc/client-port.ts';

const folder = mkdtempSync(join(tmpdir(), 'kindred-host-'));
const hosts: Host[] = [];

afterEach(async () => {
  await Promise.all(hosts.splice(0).map((host) => host.end('SIGKILL')));
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

class Host {
  readonly process: ChildProcess;
  readonly ended: Promise<number | string>;
  output = '';

  constructor(...args: string[]) {
    this.process = spawn(process.execPath, [program, 'server', ...args], {
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    for (const stream of [this.process.stdout, this.process.stderr]) {
      stream?.on('data', (chunk: Buffer) => {
        this.output += chunk.toString();
      });
    }
    this.ended = new Promise((resolve) =>
      this.process.once('close', (code, signal) => resolve(code ?? signal ?? 'gone')),
    );
    hosts.push(this);
  }

  end(signal: NodeJS.Signals): Promise<number | string> {
    this.process.kill(signal);
    return this.ended;
  }
}

async function configuration(
  zones: readonly string[],
): Promise<{ file: string; clients: string[]; http: number[] }> {
  const ports = await freePorts(zones.length * 3);
  const port = (index: number): number => ports[index] as number;
  const members = zones.map((zone, i) => ({
    id: `n${i + 1}`,
    host: '127.0.0.1',
    zone,
    client_port: port(3 * i),
    peer_port: port(3 * i + 1),
    http_port: port(3 * i + 2),
  }));
  const file = join(folder, `${ports[0]}.yaml`);
  const cluster = { id: 'hosts', replication: Math.min(2, zones.length), partitions: 64 };
  writeFileSync(
    file,
    JSON.stringify({
      cluster,
      members,
      initial_cluster_state: 'new',
      storage: { path: join(folder, `${ports[0]}`) },
    }),
  );
  return {
    file,
    clients: members.map((member) => `127.0.0.1:${member.client_port}`),
    http: members.map((member) => member.http_port),
  };
}

/** Returns the PID of a node's process. */
function processOf(host: Host, node: string): number | undefined {
  const { pid } = host.process;
  const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim().split(' ').map(Number);
  return children.find((child) => {
    try {
      return readFileSync(`/proc/${child}/cmdline`, 'utf8').includes(`--node\0${node}\0`);
    } catch {
      return false; // the process just exited
    }
  });
}

async function isReady(port: number): Promise<boolean> {
  try {
    return (await fetch(`http://127.0.0.1:${port}/readyz`, { signal: AbortSignal.timeout(1_000) })).ok;
  } catch {
    return false; // not listening yet
  }
}

const pollOptions = { timeout: 60_000, interval: 50 };

test('two hosts with two nodes each: spreads replicas across hosts, restarts a killed node, and stops all on SIGTERM', async () => {
  const { file, clients, http } = await configuration(['h1', 'h1', 'h2', 'h2']);
  const one = new Host('--config', file, '--nodes', 'n1,n2');
  const two = new Host('--config', file, '--nodes', 'n3, n4');
  for (const port of http) await expect.poll(() => isReady(port), pollOptions).toBe(true);

  const memory = { machineBytes: totalmem(), containerBytes: process.constrainedMemory(), nodes: 2 };
  const { bytes, source } = chooseBudget(undefined, memory);
  await expect.poll(() => one.output, pollOptions).toContain(`"budgetBytes":${bytes},"source":"${source}"`);
  const metrics = await (await fetch(`http://127.0.0.1:${http[0]}/metrics`)).text();
  expect(metrics).toContain(`\nkindred_memory_budget_bytes ${bytes}\n`);

  const { topology, keyValue, channel } = clientsOf(clients[0] as string);
  for (let i = 0; i < 20; i++) {
    const { replicas } = await topology.locate({ key: { key: Buffer.from(`k${i}`) } });
    const primaries = replicas.filter(({ home: replica }) => replica).map(({ nodeId }) => nodeId);
    expect(primaries.filter((id) => id === 'n1' || id === 'n2')).toHaveLength(1);
  }

  const pid = processOf(one, 'n2') as number;
  process.kill(pid, 'SIGKILL');
  await expect.poll(() => one.output, pollOptions).toContain('n2 exited (signal SIGKILL); restarting it');
  await expect.poll(() => processOf(one, 'n2'), pollOptions).toBeDefined();
  expect(processOf(one, 'n2')).not.toBe(pid);
  await expect.poll(() => isReady(http[1] as number), pollOptions).toBe(true);
  // Poll until n1 also sees n2 as up.
  const put = { key: { key: Buffer.from('k') }, value: { data: Buffer.from('v') } };
  const report = async (): Promise<number> => (await keyValue.put(put)).report?.acked ?? 0;
  await expect.poll(() => report().catch(() => 0), pollOptions).toBe(2);
  channel.close();

  expect(await Promise.all([one.end('SIGTERM'), two.end('SIGTERM')])).toEqual([0, 0]);
  for (const port of http) expect(await isReady(port)).toBe(false);
});

test('rejects invalid node lists before starting any node', async () => {
  const { file } = await configuration(['h1', 'h2']);
  const rejected = async (...args: string[]): Promise<string> => {
    const host = new Host('--config', file, ...args);
    expect(await host.ended).toBe(2);
    return host.output;
  };
  expect(await rejected('--nodes', 'n1,n2')).toContain('must share a zone');
  expect(await rejected('--nodes', 'n1,n1')).toContain('list each node once');
  expect(await rejected('--nodes', 'n1', '--node', 'n1')).toContain(
    '--node and --nodes cannot be used together',
  );
  expect(await rejected('--nodes', 'n9')).toContain('n9');
});

test('a host whose nodes fail to start exits with their exit code', async () => {
  const { file, http } = await configuration(['h1']);
  const first = new Host('--config', file, '--nodes', 'n1');
  await expect.poll(() => isReady(http[0] as number), pollOptions).toBe(true);
  const second = new Host('--config', file, '--nodes', 'n1');
  expect(await second.ended).toBe(3);
  expect(second.output).toContain('will not be restarted');
  expect(await first.end('SIGTERM')).toBe(0);
});

test('a host reports the node that it had to kill, and exits with a failure', async () => {
  const { file, http } = await configuration(['h1']);
  const config = JSON.parse(readFileSync(file, 'utf8'));
  writeFileSync(file, JSON.stringify({ ...config, timeouts: { drain_ms: 100 } }));
  const host = new Host('--config', file, '--nodes', 'n1');
  await expect.poll(() => isReady(http[0] as number), pollOptions).toBe(true);
  process.kill(processOf(host, 'n1') as number, 'SIGSTOP');
  expect(await host.end('SIGTERM')).toBe(1);
  expect(host.output).toContain('n1 did not stop in time and was killed');
});
