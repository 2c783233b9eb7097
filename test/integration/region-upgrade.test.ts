/** Real processes: a 0.2.0 cluster upgrades node by node, gains a second region under load, and then loses its first. */

import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { root } from '../../tools/command.ts';
import { freePorts } from '../../tools/free-ports.ts';
import { checkoutOfRelease, releaseCommits } from '../../tools/releases.ts';
import { program } from '../support/clusters/program.ts';
import { quickFlags, RealCluster, RealNode, until } from '../support/clusters/real-cluster.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';

const buckets = ['carts', 'locks'];

function run({ ports }: RealNode, line: string): ReturnType<typeof runCommandLine> {
  return runCommandLine(`127.0.0.1:${ports.client}`, line.split(' '));
}

/** Retries a command until it succeeds, because members may still be connecting. Returns its output. */
async function kindred(node: RealNode, line: string): Promise<string> {
  let output = '';
  await until(async () => {
    const { code, out, err } = await run(node, line);
    if (code !== 0) throw new Error(`${line}: ${err}`);
    output = out;
    return true;
  }, 120_000);
  return output;
}

async function expectRejection(node: RealNode, line: string, reason: string): Promise<void> {
  await expect
    .poll(async () => (await run(node, line)).err.replace(/\s+/g, ' '), { timeout: 120_000 })
    .toContain(reason);
}

/** Plans a change, applies it and waits for its end. Returns the text of the plan. */
async function change(node: RealNode, options: string): Promise<string> {
  const text = await kindred(node, `cluster plan ${options}`);
  const { code, err } = await run(node, `cluster apply ${/^plan (\w+)/.exec(text)?.[1]} --watch`);
  expect(code, err).toBe(0);
  return text;
}

/** Writes new keys through the nodes in turn, and remembers those that were acknowledged. */
class Load {
  readonly acknowledged: { readonly bucket: string; readonly key: Buffer }[] = [];
  readonly #running: Promise<unknown>;
  #isStopped = false;

  /** `nodes` may grow while the load runs. */
  constructor(nodes: readonly RealNode[]) {
    this.#running = Promise.all(buckets.map((bucket) => this.#write(bucket, nodes)));
  }

  /** Resolves when every bucket has acknowledged more writes. */
  async progress(): Promise<void> {
    const from = this.acknowledged.length;
    await until(
      async () =>
        buckets.every(
          (name) => this.acknowledged.slice(from).filter(({ bucket }) => bucket === name).length >= 20,
        ),
      120_000,
    );
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }

  async #write(bucket: string, nodes: readonly RealNode[]): Promise<void> {
    let count = 0;
    // Polling paces the writes, and retries with a new key while a node restarts.
    await until(async () => {
      if (this.#isStopped) return true;
      const key = { bucket, key: Buffer.from(`key-${++count}`) };
      await nodes[count % nodes.length]?.keyValue.put({ key, value: { data: key.key } });
      this.acknowledged.push(key);
      return false;
    }, Number.POSITIVE_INFINITY);
  }
}

async function restart(cluster: RealCluster, node: RealNode, checkout: string): Promise<void> {
  expect(await node.kill('SIGTERM')).toBe(0);
  node.runsFrom(checkout);
  node.start();
  await cluster.ready();
}

async function startJoining(cluster: RealCluster, id: string): Promise<RealNode> {
  const [client, peer, http] = (await freePorts(3)) as [number, number, number];
  const data = join(cluster.directory, id);
  const node = new RealNode(id, { client, peer, http }, data, [
    ...[process.execPath, program, 'server', '--exit-with-parent', '--data', data],
    ...['--member', `us/${id}@127.0.0.1:${client}:${peer}:${http}`],
    ...['--join', `127.0.0.1:${cluster.nodes[0]?.ports.peer}`],
  ]);
  node.start();
  return node;
}

function hasLargeValue({ data }: RealNode, text: string): boolean {
  const folder = join(data, 'values');
  return readdirSync(folder).some((name) => readFileSync(join(folder, name)).includes(text));
}

test('a 0.2.0 cluster upgrades, gains a region under load, and survives the loss of its first region', {
  tags: 'slow',
  timeout: 900_000,
}, async () => {
  const released = await checkoutOfRelease(releaseCommits['0.2.0']);
  await using cluster = await RealCluster.start({
    program: join(released, 'src/main.ts'),
    flags: [
      ...quickFlags,
      '--set',
      'buckets=[{name: carts}, {name: files}, {name: locks, conflict_policy: linearizable}]',
    ],
  });
  const [n1, n2, n3] = cluster.nodes as [RealNode, RealNode, RealNode];
  const serving = [...cluster.nodes];
  const load = new Load(serving);
  onTestFinished(() => load.stop());
  const large = { bucket: 'files', key: Buffer.from('large') };
  await n1.keyValue.put({ key: large, value: { data: Buffer.alloc(8_192, 'secret') } });
  await load.progress();

  await restart(cluster, n1, root);
  await restart(cluster, n2, root);
  await expectRejection(n1, 'cluster plan --name-region eu', 'n3 runs 0.1.0, which does not support regions');
  await restart(cluster, n3, root);
  // Upgrading all nodes doesn't raise the storage format.
  await restart(cluster, n3, released);
  await restart(cluster, n3, root);
  await change(n1, '--name-region eu');
  await load.progress();
  expect(await n3.kill('SIGTERM')).toBe(0);
  n3.runsFrom(released);
  n3.start();
  expect([await n3.exited, n3.log]).toEqual([3, expect.stringContaining('has storage format 10')]);
  n3.runsFrom(root);
  n3.start();
  await cluster.ready();

  const us = [
    await startJoining(cluster, 'u1'),
    await startJoining(cluster, 'u2'),
    await startJoining(cluster, 'u3'),
  ];
  await using _ = {
    async [Symbol.asyncDispose](): Promise<void> {
      for (const node of us) node.channel.close();
      await Promise.all(us.map((node) => node.kill('SIGKILL')));
    },
  };
  const u1 = us[0] as RealNode;
  serving.push(...us);
  await change(n1, '--add u1,u2,u3 --copies *:eu=3,us=3 --level local-quorum');
  await load.progress();
  expect(cluster.nodes.map((node) => hasLargeValue(node, 'secret'))).toEqual([true, true, true]);
  expect((await run(u1, 'bucket set files --copies us=3 --watch')).code).toBe(0);
  expect(cluster.nodes.map((node) => hasLargeValue(node, 'secret'))).toEqual([false, false, false]);

  await load.stop();
  await kindred(u1, 'region wait us');
  await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
  await expectRejection(
    u1,
    'cluster plan --remove-region eu --lost',
    'kindred cluster recover --lost-region eu --confirm test',
  );
  await kindred(u1, 'cluster recover --lost-region eu --confirm test');
  await expectRejection(u1, 'cluster plan --remove-region eu --lost', 'to confirm, add --confirm test');
  expect(await change(u1, '--remove-region eu --lost --confirm test')).toContain('lag behind eu');

  for (const key of load.acknowledged) {
    await until(async () => (await u1.keyValue.get({ key })) !== undefined);
    expect((await u1.keyValue.get({ key })).versions, `${key.bucket} ${key.key}`).toMatchObject([
      { body: { value: { data: key.key } } },
    ]);
  }
  expect((await u1.keyValue.get({ key: large })).versions).toHaveLength(1);
  await kindred(u1, 'put --bucket locks after loss');
});
