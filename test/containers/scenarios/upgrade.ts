/** An open cluster of the previous release is upgraded and secured. It then loses one of its initial nodes, and is drained. */

import assert from 'node:assert/strict';
import { previousRelease, releaseCommits } from '../../../tools/releases.ts';
import { step } from '../../hosts/suite.ts';
import { Load } from '../load.ts';
import { eventually, type Namespace, procedure } from '../namespace.ts';

const three = ['shop-0', 'shop-1', 'shop-2'];
const remaining = ['shop-0', 'shop-2', 'shop-added-0'];
const upgrade = 'helm upgrade shop deploy/helm --reuse-values';

export async function run(shop: Namespace): Promise<void> {
  const rollOut = async (command: string): Promise<void> =>
    assert.deepEqual(await shop.replacedBy(() => shop.sh(command)), three);
  await step('the previous chart and image install with their defaults', async () => {
    const chart = await shop.chartOf(releaseCommits[previousRelease]);
    await shop.install(chart, '--set minReadySeconds=1 --wait --timeout=10m');
    await shop.awaitMembers(...three);
  });

  await using load = new Load(shop, 'shop');
  await load.step('the upgrade is rejected until the operator says insecure', async () => {
    await assert.rejects(shop.sh(upgrade), /would lock them out.*insecure=true/);
    await rollOut(`${upgrade} --set insecure=true --wait --timeout=10m`);
  });

  await load.step('three rollouts secure the cluster', async () => {
    const [accept = '', prefer = '', , require = ''] = procedure('Secure a running release', 'reference');
    await rollOut(accept);
    await rollOut(prefer);
    await shop.downloadCertificate('shop');
    await load.redeploy([shop.service('shop')], undefined, shop.tls);
    await rollOut(require);
    await assert.rejects(shop.sh('unset KINDRED_CERT KINDRED_KEY; kindred get load-0'), /client certificate/);
    await assert.rejects(shop.sh('unset KINDRED_CA KINDRED_CERT KINDRED_KEY; kindred get load-0'), /TLS/);
  });

  await load.step('an added node takes the place of an initial one', async () => {
    await shop.sh(`${upgrade} --set addedNodes=1`);
    await shop.follow([
      'kindred cluster plan --add shop-added-0 --remove shop-1',
      'kindred cluster apply PLAN --watch',
    ]);
    await shop.awaitMembers(...remaining);
    await shop.sh('kubectl rollout status deployment/shop-controller');
  });

  await load.step('a drain evicts every pod, but only one member at a time', async () => {
    const replaced = await shop.replacedBy(async () => {
      for (const name of ['shop-1', ...remaining]) await eventually(() => shop.evict(name));
      await eventually(() => shop.evict('shop-0', { isDryRun: true }));
    });
    assert.deepEqual(replaced, remaining);
  });

  await load.step('a rollout replaces one member at a time', async () => {
    const commands = procedure('Upgrade or change settings');
    assert.deepEqual(await shop.replacedBy(() => shop.follow(commands)), remaining);
  });
  await load.finish();
}
