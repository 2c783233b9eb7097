/** A cluster grows, shrinks and grows again. */

import assert from 'node:assert/strict';
import { step } from '../../hosts/suite.ts';
import { Load } from '../load.ts';
import { eventually, isReady, type Namespace, procedure } from '../namespace.ts';

const four = ['shop-0', 'shop-1', 'shop-2', 'shop-added-0'];
const upgrade = 'helm upgrade shop deploy/helm --reuse-values';

export async function run(shop: Namespace): Promise<void> {
  await step('the chart installs, and adds a node', async () => {
    await shop.install('deploy/helm', '--set addedNodes=1,minReadySeconds=1 --wait --timeout=10m');
    await shop.downloadCertificate('shop');
    await shop.follow(['kindred cluster plan --add shop-added-0', 'kindred cluster apply PLAN --watch']);
    await shop.awaitMembers(...four);
    await shop.sh('kindred put cart apples');
  });

  await using load = new Load(shop, 'shop');
  const [scaleUp = '', ...add] = procedure('Add nodes');
  await load.step('a pod that waits to be added uses up the budget', async () => {
    await eventually(() => shop.evict('shop-1', { isDryRun: true }));
    await shop.sh(scaleUp);
    await shop.awaitWaiting('shop-added-1');
    await eventually(() => shop.assertProtected('shop-1'));
  });

  await load.step('a member that is down pauses a rollout', async () => {
    const repair = await shop.crash('shop-1');
    await eventually(() => assert.ok(!isReady(shop.pod('shop-1'))));
    const [change = '', ...wait] = procedure('Upgrade or change settings');
    assert.deepEqual(await shop.replacedBy(() => shop.pausedRollout(change, 'shop-1')), ['shop-1']);
    repair();
    // The waiting pod doesn't block the rest of the rollout.
    assert.deepEqual(await shop.replacedBy(() => shop.follow(wait)), ['shop-0', 'shop-2', 'shop-added-0']);
  });

  const addLast = add.map((command) => command.replace(' --add shop-added-0', ''));
  await load.step('a node is added, and the chart then rejects values that would delete it', async () => {
    await shop.follow(addLast);
    await shop.awaitMembers(...four, 'shop-added-1');
    await shop.sh(`kubectl wait configmap/shop-members --for=jsonpath='{.data.count}'=5 --timeout=2m`);
    await assert.rejects(shop.sh(`${upgrade} --set addedNodes=1`), /plan --remove shop-added-1/);
    await assert.rejects(shop.sh(`${upgrade} --set nodes=4`), /increase addedNodes instead/);
  });

  await load.step('a rollback that would delete the new member is rejected', async () => {
    const replaced = await shop.replacedBy(async () => {
      await assert.rejects(shop.sh('helm rollback shop 1'), /plan --remove shop-added-1/);
      await shop.follow(procedure('Roll back'));
    });
    assert.deepEqual(replaced, []);
  });

  const remove = procedure('Remove nodes');
  // The volume claim outlives the pod here, as it does if an operator skips the last command.
  await load.step('the node is removed, and the controller resets its volume when it returns', async () => {
    const claim = (): Promise<string> =>
      shop.sh('kubectl get pvc data-shop-added-1 -o jsonpath={.metadata.uid}');
    const claimBefore = await claim();
    shop.members = four;
    assert.deepEqual(await shop.replacedBy(() => shop.follow(remove.slice(0, -1))), []);
    assert.equal(await claim(), claimBefore);
    const growAgain = [`${scaleUp} --set storage.keepRemoved=false`, ...addLast];
    assert.deepEqual(await shop.replacedBy(() => shop.follow(growAgain)), []);
    await shop.awaitMembers(...four, 'shop-added-1');
    assert.notEqual(await claim(), claimBefore);
  });

  await load.step('the node is removed with its volume', async () => {
    shop.members = four;
    assert.deepEqual(await shop.replacedBy(() => shop.follow(remove)), []);
    assert.doesNotMatch(await shop.sh('kubectl get pods,pvc -o name'), /shop-added-1/);
    assert.match(await shop.sh('kindred get cart'), /apples/);
  });
  await load.finish();
}
