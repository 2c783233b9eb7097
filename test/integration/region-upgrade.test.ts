/** Real processes: a cluster of the previous release upgrades node by node, gains a second region under load, and then loses its first. */

import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { root } from '../../tools/command.ts';
import { checkoutOfRelease, previousCommit } from '../../tools/releases.ts';
import { quickFlags, RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';
import { Loops } from '../support/loops.ts';
import { replaceProgram } from '../survival/upgrade.ts';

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
  readonly #loops: Loops;

  /** `nodes` may grow while the load runs. */
  constructor(nodes: readonly RealNode[]) {
    this.#loops = new Loops(buckets.length, async (loop, count) => {
      const key = { bucket: buckets[loop] as string, key: Buffer.from(`key-${count}`) };
      const { keyValue } = nodes[count % nodes.length] as RealNode;
      // Writes fail while a node restarts.
      const response = await keyValue.put({ key, value: { data: key.key } }).catch(() => undefined);
      if (response !== undefined) this.acknowledged.push(key);
      await sleep(50);
    });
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
    await this.#loops.stop();
  }
}

function hasLargeValue({ data }: RealNode, text: string): boolean {
  const folder = join(data, 'rocksdb/values');
  return readdirSync(folder).some((name) => readFileSync(join(folder, name)).includes(text));
}

test('a cluster of the previous release upgrades, gains a region under load, and survives the loss of its first region', {
  tags: 'slow',
}, async () => {
  await using cluster = await RealCluster.start({
    checkout: await checkoutOfRelease(previousCommit),
    flags: quickFlags,
    buckets: [{ name: 'carts' }, { name: 'files' }, { name: 'locks', conflict_policy: 'linearizable' }],
  });
  const [n1, n2, n3] = cluster.nodes as [RealNode, RealNode, RealNode];
  const load = new Load(cluster.nodes);
  onTestFinished(() => load.stop());
  const large = { bucket: 'files', key: Buffer.from('large') };
  await n1.keyValue.put({ key: large, value: { data: Buffer.alloc(8_192, 'secret') } });
  await load.progress();

  for (const number of cluster.nodes.keys()) await replaceProgram(cluster, number, root, () => {});
  await change(n1, '--name-region eu');
  await load.progress();

  for (const id of ['u1', 'u2', 'u3']) await cluster.join(n1, id, 'us');
  const u1 = cluster.node('u1');
  await change(n1, '--add u1,u2,u3 --copies *:eu=3,us=3 --level local-quorum');
  await load.progress();
  expect([n1, n2, n3].map((node) => hasLargeValue(node, 'secret'))).toEqual([true, true, true]);
  expect((await run(u1, 'bucket update files --copies us=3 --watch')).code).toBe(0);
  expect([n1, n2, n3].map((node) => hasLargeValue(node, 'secret'))).toEqual([false, false, false]);

  await load.stop();
  await kindred(u1, 'region wait us');
  await Promise.all([n1, n2, n3].map((node) => node.kill('SIGKILL')));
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
