/** A second release with shards takes over the data of the first. Its budget must then hold while its controller is stopped. */

import assert from 'node:assert/strict';
import { step } from '../../hosts/suite.ts';
import { ColdKeys, Load } from '../load.ts';
import { eventually, type Namespace, procedure } from '../namespace.ts';

const three = ['shop2-0', 'shop2-1', 'shop2-2'];
const added = 'shop2-added-0';
const four = [...three, added];
const untilReady = '--wait --timeout=10m';

export async function run(shop: Namespace): Promise<void> {
  const coldKeys = new ColdKeys(shop, 1000);
  const upgrade = (release: string, flags: string): Promise<string> =>
    shop.sh(`helm upgrade ${release} deploy/helm --reuse-values ${flags}`);
  const tryShards = (release: string, shards: number): Promise<string> =>
    upgrade(release, `--set shards=${shards} --dry-run=server`);

  await step('the chart installs, and rejects a new number of shards', async () => {
    // The second release copies these values, and must still found a cluster.
    await shop.install(
      'deploy/helm',
      `--set minReadySeconds=1,config.initial_cluster_state=existing ${untilReady}`,
    );
    await shop.downloadCertificate('shop');
    await coldKeys.write('shop');
    await assert.rejects(tryShards('shop', 2), /Keep shards=1\..*Change the number of shards/);
  });

  await step('a second release with shards takes over the data', async () => {
    const commands = procedure('Change the number of shards').map((command) =>
      command
        .replace('/tmp', shop.directory)
        .replace('shards=8', 'shards=2')
        .replace('requests.cpu=8', 'requests.cpu=10m')
        .replace('requests.memory=6Gi', 'requests.memory=100Mi')
        .replace(/(shop2?):7400/, (_, release) => shop.service(release))
        .replaceAll(/ (?=shop2?\/)/g, ` ${shop.directory}/`),
    );
    await shop.follow(commands.slice(0, 2));
    await shop.downloadCertificate('shop2');
    await shop.follow(commands.slice(2));
    await shop.sh('helm uninstall shop');
    shop.environment['KINDRED_ENDPOINT'] = shop.service('shop2');
    await coldKeys.check('shop2');
    assert.equal(
      await shop.sh('kubectl get configmap shop2-members -o jsonpath={.data.members}'),
      three.join(' '),
    );
    await tryShards('shop2', 2);
    for (const shards of [1, 4]) await assert.rejects(tryShards('shop2', shards), /Keep shards=2\./);
  });

  await shop.awaitMembers(...three);
  await using load = new Load(shop, 'shop2');
  await load.step('it gets a pod that waits to be added', async () => {
    const values = 'config.background.keys_per_second=40,addedNodes=1';
    assert.deepEqual(await shop.replacedBy(() => upgrade('shop2', `--set ${values} ${untilReady}`)), three);
  });

  await shop.stopController('shop2');
  await load.step('without the controller, a new member never lets two pods be evicted at once', async () => {
    await shop.assertProtected('shop2-0');
    await shop.follow([`kindred cluster plan --add ${added}`, 'kindred cluster apply PLAN --watch']);
    const giveBack = await shop.withholdVolume('shop2-0');
    await eventually(() => shop.evict('shop2-0'));
    for (const name of four.slice(1)) await shop.assertProtected(name);
    await eventually(() => assert.equal(shop.pod('shop2-0').metadata.deletionTimestamp, undefined));
    for (const name of four.slice(1)) await shop.assertProtected(name);
    await giveBack();
    await shop.awaitMembers(...four);
  });

  await load.step(
    'without the controller, a pod with an empty volume counts once it has its data',
    async () => {
      await shop.replacedBy(async () => {
        await shop.replaceWithEmptyVolume('shop2-1', added);
        await shop.replaceWithEmptyVolume(added, 'shop2-0');
      });
      await coldKeys.check('shop2');
    },
  );

  await load.step('without the controller, a dead shard closes the budget', async () => {
    const shards = (): readonly number[] => shop.processesOf('shop2-2', '--exit-with-parent');
    const [survivor] = shards();
    assert.equal(shards().length, 2);
    // The machine restarts the shard after ever longer pauses.
    await eventually(async () => {
      for (const pid of shards()) if (pid !== survivor) process.kill(pid, 'SIGKILL');
      await shop.assertProtected('shop2-0');
      assert.deepEqual(await shop.endpoints('shop2'), ['shop2-0', 'shop2-1', added]);
    });
    assert.ok(shards().includes(survivor as number));
    await eventually(() => shop.evict('shop2-0', { isDryRun: true }));
  });
  await load.finish();

  await step('a change of the shards that skipped the check can be undone', async () => {
    await shop.sh(
      "kubectl get configmap shop2 -o yaml | sed 's/shards: 2/shards: 4/' | kubectl replace --field-manager=helm -f -",
    );
    await tryShards('shop2', 2);
  });
}
