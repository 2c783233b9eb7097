/**
 * One cluster goes through the procedures that promise no downtime, under a load in which no call may fail. Between two steps, the
 * operator waits only for what the guide names. The other procedures run under load in these tests:
 *
 * - TLS: `securing.test.ts`
 * - Failovers and a lost region: `regions-page.test.ts`
 * - Full disks: `disk-recovery.test.ts`
 * - The upgrades of clusters with shards or an old storage format: `survival.test.ts`
 * - The Helm chart: `test/containers/scenarios`
 *
 * @module-tag slow
 */

import { cpSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { root } from '../../tools/command.ts';
import { checkoutOfRelease, previousCommit } from '../../tools/releases.ts';
import { Guide } from '../hosts/guide.ts';
import { program } from '../support/clusters/program.ts';
import { RealCluster, type RealClusterOptions, type RealNode } from '../support/clusters/real-cluster.ts';
import { StrictLoad } from '../support/clusters/strict-load.ts';
import { patientDetectorFlags } from '../support/clusters/tolerant-settings.ts';
import { Shell } from '../support/docs/shell.ts';
import { Bindings, mismatch, transcriptOf } from '../support/docs/transcript.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';

const backup = new Guide('operating/backup.md');
const growing = new Guide('operating/growing.md');
const recovery = new Guide('operating/disaster-recovery.md');
const reference = new Guide('reference/nodes.md');
const apply = 'kindred cluster apply PLAN --watch';
const options: RealClusterOptions = {
  withFile: true,
  flags: patientDetectorFlags,
  settings: ['cluster.partitions=64'],
  buckets: [{ name: 'default' }, { name: 'locks', conflict_policy: 'linearizable' }],
};
const resources = new AsyncDisposableStack();
/** The members that the application and the operator have as their endpoints. */
const members = new Map<string, RealNode>();
let cluster: RealCluster;
let released: string;
let load: StrictLoad;
let shell: Shell;
let hasFailed = false;

const endpoints = (): string[] => [...members.values()].map(({ address }) => address);

beforeAll(async () => {
  released = await checkoutOfRelease(previousCommit);
  cluster = resources.use(await RealCluster.start({ ...options, checkout: released }));
  for (const node of cluster.nodes) members.set(node.id, node);
  shell = resources.adopt(new Shell({ KINDRED_ENDPOINT: endpoints().join(), NO_COLOR: '1' }), (own) =>
    own.stop(),
  );
  await shell.run(`kindred() { ${process.execPath} ${program} "$@"; }`);
  load = new StrictLoad(endpoints(), { linearizable: 'locks' });
});
afterAll(() => {
  // The load must stop before any node does.
  resources.use(load);
  return resources.disposeAsync();
});

procedure('upgrade a cluster, and roll back one node', async () => {
  for (const [id, checkout] of [
    ['n1', root],
    ['n2', root],
    ['n1', released],
    ['n3', root],
    ['n1', root],
  ] as const) {
    await restart(id, (node) => node.runsFrom(checkout));
    await untilSucceeds('status');
  }
});

procedure('move to new disks', async () => {
  for (const id of members.keys()) {
    await restart(id, ({ data }) => {
      cpSync(data, `${data}.copy`, { recursive: true });
      replaceWithCopy(data);
    });
    await untilSucceeds('status');
  }
});

procedure('replace a failed disk', async () => {
  await restart('n1', ({ data }) => rmSync(data, { recursive: true }), 'SIGKILL');
  await run(recovery.inline('kindred repair --watch'));
  await untilSucceeds('divergence', '(0.0%)');
  await untilSucceeds('status');
});

procedure('restart a node that is down, and restore it from a copy', async () => {
  await restart('n2', ({ data }) => cpSync(data, `${data}.copy`, { recursive: true }), 'SIGKILL');
  await load.progress();
  await restart('n2', ({ data }) => replaceWithCopy(data));
  await untilSucceeds('repair --watch');
  await untilSucceeds('divergence', '(0.0%)');
  await untilSucceeds('status');
});

procedure('move all nodes to new addresses', async () => {
  // This rewrites the configuration file that the nodes share.
  cluster = resources.use(await RealCluster.plan({ ...options, directory: cluster.directory }));
  for (const moved of cluster.nodes) {
    await restart(moved.id, () => void members.set(moved.id, moved));
    await updateEndpoints();
    await untilSucceeds('status');
  }
});

procedure('back up, rewind and import', async () => {
  await follow(backup.block('--new-key'));
  await follow(backup.block('--dry-run'));
  expect(await run('kindred get greeting')).toBe('hello');
  await follow(new Guide('operating/import.md').block('users.csv'));
});

procedure('add a node, replace a dead one, and remove one', async () => {
  const n4 = await startJoining('n4');
  await follow(growing.block('--add n4'));
  members.set('n4', n4);
  await updateEndpoints();

  await cluster.node('n2').kill('SIGKILL');
  const n5 = await startJoining('n5');
  members.delete('n2');
  await updateEndpoints();
  await follow(growing.block('--lost n2'));
  members.set('n5', n5);

  members.delete('n4');
  await updateEndpoints();
  await follow(reference.block('--remove n4'));
  expect(await n4.exited).toBe(0);
});

procedure('lower and raise the replication factor', async () => {
  const lower = reference.block('--replication 2');
  await follow(lower);
  await follow(lower.replace('--replication 2', '--replication 3'));
});

procedure('move to a machine with shards, and change a weight and a zone', async () => {
  const machine = await startJoining('a', undefined, 2);
  await follow(`kindred cluster plan --replace n3=a --weight n5=2 --zone n5=rack-b\n${apply}`);
  members.set('a', machine).delete('n3');
  await updateEndpoints();
});

procedure('add and remove a region', async () => {
  await follow(reference.block('--name-region'));
  const u1 = await startJoining('u1', 'us');
  await follow(`kindred cluster plan --add u1 --copies '*:eu=3,us=1' --level local-quorum\n${apply}`);
  await follow(`${reference.inline('--remove-region us')}\n${apply}`);
  expect(await u1.exited).toBe(0);
});

procedure('enable access control, rotate a token, and recover from a lost one', async () => {
  await run('kindred access identity application --role admin');
  const token = await run('kindred token create application 2>/dev/null');
  await load.redeploy(endpoints(), token);
  const page = readFileSync(join(root, 'docs/operating/access-control.md'), 'utf8');
  for (const { command, expected } of transcriptOf(page)) {
    const output = await shell.run(command);
    expect(mismatch(expected, output, new Bindings()), `${command}\n${output}`).toBeUndefined();
  }

  await load.redeploy(endpoints(), await run('kindred token create application 2>/dev/null'));
  await run(`kindred token revoke ${token} && unset KINDRED_TOKEN`);

  await restart('n1', () => {}, 'SIGTERM', ['--set', 'access.trust_loopback=true']);
  await run(`export KINDRED_TOKEN=$(kindred token create ops -e ${cluster.node('n1').address})`);
  await restart('n1', () => {});
  await run('kindred access');
});

procedure('no acknowledged write is lost', () => load.finish());

/** Each procedure needs the cluster that the previous one has left. */
function procedure(name: string, steps: () => Promise<void>): void {
  test(name, async ({ skip }) => {
    skip(hasFailed);
    hasFailed = true;
    await steps();
    await load.assertNoFailure();
    hasFailed = false;
  });
}

/** Stops a node, makes a change, starts the node, and waits for `/readyz?strict`. */
async function restart(
  id: string,
  change: (node: RealNode) => Promise<void> | void,
  signal: NodeJS.Signals = 'SIGTERM',
  flags: readonly string[] = [],
): Promise<void> {
  const node = (): RealNode => members.get(id) as RealNode;
  expect(await node().kill(signal)).toBe(signal === 'SIGTERM' ? 0 : signal);
  // The other nodes must serve without it, so that a quick restart can't hide an outage.
  await load.progress();
  await change(node());
  node().start(flags);
  await node().ready();
}

function replaceWithCopy(data: string): void {
  rmSync(data, { recursive: true });
  renameSync(`${data}.copy`, data);
}

async function startJoining(id: string, region?: string, shards?: number): Promise<RealNode> {
  const node = await cluster.join(cluster.node('n1'), id, region, shards);
  await untilSucceeds('cluster status', `${id} is waiting to join`);
  return node;
}

async function updateEndpoints(): Promise<void> {
  await run(`export KINDRED_ENDPOINT=${endpoints().join()}`);
  await load.redeploy(endpoints());
}

/** Repeats a command in this process, where that is cheap, until it exits with code 0 and prints `text`. */
async function untilSucceeds(command: string, text = ''): Promise<void> {
  const problem = async (): Promise<string | undefined> => {
    const { code, out, err } = await runCommandLine(endpoints().join(), command.split(' '));
    return code === 0 && out.includes(text) ? undefined : out + err;
  };
  await expect.poll(problem, { interval: 200, timeout: 120_000 }).toBeUndefined();
}

/** Runs each command of a code block once, with the ID of the last plan. */
async function follow(block: string): Promise<void> {
  let plan = '';
  for (const command of block.match(/(?<=^\$ ).*|^kindred .*/gm) ?? []) {
    const output = await run(
      command.replaceAll('/tmp/', `${cluster.directory}/`).replace(/(?<=cluster apply )\w+/, plan),
    );
    plan = /^plan (\w+)/m.exec(output)?.[1] ?? plan;
  }
}

async function run(command: string): Promise<string> {
  const output = await shell.run(`${command}; code=$?`, 300_000);
  expect(await shell.run('echo $code'), `${command}\n${output}`).toBe('0');
  return output;
}
