/** Real processes: this release and the previous one share a repository. `test/released-data` has the backups of every release. */

import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { runOrThrow } from '../../tools/command.ts';
import { checkoutOfRelease, previousCommit } from '../../tools/releases.ts';
import { startLocalNodes } from '../support/clusters/local-nodes.ts';
import { quickFlags, RealCluster } from '../support/clusters/real-cluster.ts';
import { type CommandResult, runCommandLine } from '../support/fakes/scripted-node.ts';
import { bank } from '../support/transaction-parts.ts';

const buckets = [{ name: 'default' }, { name: 'lww', conflict_policy: 'last-write-wins' }, bank];
const keys = ['plain', 'later'];
/** The keys whose values are compared, as arguments of `get`. */
const places = buckets.flatMap(({ name }) => keys.map((key) => `${key} --bucket ${name}`));

async function succeed(endpoint: string, line: string): Promise<CommandResult> {
  const result = await runCommandLine(endpoint, line.split(' '));
  expect(result.code, `${line}: ${result.err}`).toBe(0);
  return result;
}

function valuesIn(endpoint: string): Promise<string[]> {
  return Promise.all(
    places.map(async (place) => (await runCommandLine(endpoint, ['get', ...place.split(' ')])).out),
  );
}

test('both releases add to one repository during an upgrade', { tags: 'slow' }, async () => {
  const checkout = await checkoutOfRelease(previousCommit);
  await using source = await RealCluster.start({ nodes: 1, buckets, checkout, flags: quickFlags });
  const { address } = source.node(0);
  const repo = `--repo ${join(source.directory, 'repository')}`;
  const backUp = `backup ${repo} --no-encryption --json`;
  const runPrevious = (line: string) =>
    runOrThrow(process.execPath, [join(checkout, 'src/main.ts'), ...line.split(' '), '-e', address]);
  for (const key of keys) {
    for (const { name } of buckets) await succeed(address, `put ${key} 1 --bucket ${name} --timeout 30s`);
    await runPrevious(backUp);
    await succeed(address, `put ${key} 2`);
    expect((await succeed(address, backUp)).json()).toMatchObject({ full: false });
  }
  await runPrevious(`restore ${repo} --check`);

  const target = await startLocalNodes(1);
  onTestFinished(() => target.stop());
  await succeed(target.node('n1').address, `restore ${repo}`);
  expect(await valuesIn(target.node('n1').address)).toEqual(['2', '2', '1', '1', '1', '1']);
});
