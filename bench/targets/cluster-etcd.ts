/** etcd members on loopback, as in Debian's etcd-server package: one Raft group that fsyncs before acknowledging. */

import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { waitFor } from '../../test/support/clusters/until.ts';
import { freePorts } from '../../tools/free-ports.ts';
import { type Cluster, startAll } from './cluster.ts';
import { responds, ServerProcess } from './server-process.ts';

const host = '127.0.0.1';
/** A long run would exceed the default of 2 GiB and fail with "database space exceeded". */
const quotaBytes = 8 * 1024 ** 3;
/** Twice the defaults, to avoid elections while etcd shares the cores with Kindred and the load generators. */
const heartbeatMs = 200;
const electionMs = 2_000;
/** Restores the defaults, so that etcd replaces a faulty leader as quickly as it does in production. */
export const defaultTimingFlags: readonly string[] = ['--heartbeat-interval=100', '--election-timeout=1000'];

/** Returns the version of etcd on the PATH, or `undefined` if it is not installed. */
export async function etcdVersion(): Promise<string | undefined> {
  try {
    const { stdout } = await promisify(execFile)('etcd', ['--version']);
    return /etcd Version: (\S+)/.exec(stdout)?.[1] ?? 'of an unknown version';
  } catch {
    return undefined;
  }
}

export interface EtcdOptions {
  /** The directory for data and logs. If it holds an earlier cluster, the members restart on their previous ports. */
  readonly directory: string;
  /** Defaults to 3. */
  readonly members?: number;
  /** Additional command-line flags. */
  readonly flags?: readonly string[];
  /** Returns a program that runs the member with this index, and its arguments. */
  readonly commandPrefix?: (member: number) => readonly string[];
  /** Starts a proxy through which the other members reach a member's peer port, and returns the proxy's port. */
  readonly peerProxy?: (port: number) => Promise<number>;
}

/** Starts the members and waits until each has a leader. */
export async function startEtcd(options: EtcdOptions): Promise<Cluster> {
  const { directory, flags = [] } = options;
  const members = Array.from({ length: options.members ?? 3 }, (_, index) => `m${index + 1}`);
  await mkdir(directory, { recursive: true });
  const portsPath = join(directory, 'ports.json');
  const ports: readonly number[] = existsSync(portsPath)
    ? JSON.parse(await readFile(portsPath, 'utf8'))
    : await freePorts(members.length * 2);
  await writeFile(portsPath, JSON.stringify(ports));
  const peerPorts = members.map((_, index) => ports[index * 2 + 1] as number);
  const advertisedPorts = await Promise.all(peerPorts.map((port) => options.peerProxy?.(port) ?? port));
  const all = members.map((id, index) => ({
    id,
    client: `http://${host}:${ports[index * 2]}`,
    peer: `http://${host}:${peerPorts[index]}`,
    advertised: `http://${host}:${advertisedPorts[index]}`,
  }));
  const processes = all.map(({ id, client, peer, advertised }, index) => {
    const [program, ...args] = [...(options.commandPrefix?.(index) ?? []), 'etcd'];
    return new ServerProcess({
      name: `etcd ${id}`,
      program,
      args: [
        ...args,
        `--name=${id}`,
        `--data-dir=${join(directory, id)}`,
        `--listen-client-urls=${client}`,
        `--advertise-client-urls=${client}`,
        `--listen-peer-urls=${peer}`,
        `--initial-advertise-peer-urls=${advertised}`,
        `--initial-cluster=${all.map((each) => `${each.id}=${each.advertised}`).join(',')}`,
        '--initial-cluster-state=new',
        `--quota-backend-bytes=${quotaBytes}`,
        `--heartbeat-interval=${heartbeatMs}`,
        `--election-timeout=${electionMs}`,
        '--logger=zap',
        '--log-level=error',
        ...flags,
      ],
      logPath: join(directory, `${id}.log`),
      ipc: false,
    });
  });
  return startAll(
    all.map(({ client }) => client.slice('http://'.length)),
    processes,
    (index) => responds(`${all[index]?.client}/health`, (body) => body.includes('"true"')),
  );
}

/** Makes the member with this index the leader, and waits until all members agree. */
export async function moveLeader({ endpoints }: Cluster, member: number): Promise<void> {
  const post = async (endpoint: string | undefined, method: string, request = {}): Promise<unknown> => {
    const options = { method: 'POST', body: JSON.stringify(request), signal: AbortSignal.timeout(5_000) };
    const response = await fetch(`http://${endpoint}/v3/maintenance/${method}`, options);
    if (!response.ok) throw new Error(await response.text());
    return await response.json();
  };
  await waitFor(`etcd m${member + 1} is the leader`, 60_000, async () => {
    const all = (await Promise.all(endpoints.map((each) => post(each, 'status')))) as MemberStatus[];
    const targetID = all[member]?.header.member_id;
    if (all.every(({ leader }) => leader === targetID)) return true;
    const current = all.findIndex(({ header, leader }) => header.member_id === leader);
    if (current >= 0) await post(endpoints[current], 'transfer-leadership', { targetID });
    return false;
  });
}

interface MemberStatus {
  readonly header: { readonly member_id: string };
  readonly leader?: string;
}
