/** A cluster is upgraded from the previous release, and then meets a provider that obeys only the disruption budget. */

import assert from 'node:assert/strict';
import manifest from '../../../package.json' with { type: 'json' };
import { previousRelease, releaseCommits } from '../../../tools/releases.ts';
import { step } from '../../hosts/suite.ts';
import { ColdKeys, Load } from '../load.ts';
import { eventually, isReady, type Namespace, procedure } from '../namespace.ts';

const three = ['shop-0', 'shop-1', 'shop-2'];
/** At this rate, an empty pod needs much longer to copy the keys than to start. */
const slowCopy = '--set config.background.keys_per_second=100';

export async function run(shop: Namespace): Promise<void> {
  const coldKeys = new ColdKeys(shop, 1000);
  const images = (): Promise<string> =>
    shop.sh(`kubectl get pods ${three.join(' ')} -o jsonpath='{.items[*].spec.containers[0].image}'`);
  await step('the previous chart and image install with TLS, and follow the checklist', async () => {
    const chart = await shop.chartOf(releaseCommits[previousRelease]);
    await shop.createCertificates();
    await shop.install(
      chart,
      `--set tls.secret=shop-tls,config.tls.client_certificates=required ${slowCopy} --set minReadySeconds=1 --wait --timeout=10m`,
    );
    await shop.followChecklist(chart);
    await shop.awaitMembers(...three);
    assert.equal(await images(), three.map(() => `kindred:${previousRelease}`).join(' '));
    await coldKeys.write('shop');
  });

  await using load = new Load(shop, 'shop');
  await load.step('a rolling upgrade replaces one pod at a time', async () => {
    const [upgrade, ...wait] = procedure('Upgrade or change settings');
    await assert.rejects(shop.sh(`${upgrade}`), /Set tls.clientSecret/);
    const commands = [`${upgrade} --set image.tag=${manifest.version},tls.clientSecret=shop-admin`, ...wait];
    assert.deepEqual(await shop.replacedBy(() => shop.follow(commands)), three);
    assert.equal(await images(), three.map(() => `kindred:${manifest.version}`).join(' '));
  });

  await load.step('a drain evicts each pod as soon as the budget allows it', async () => {
    const replaced = await shop.replacedBy(async () => {
      for (const name of three) await eventually(() => shop.evict(name));
      await eventually(() => shop.evict('shop-0', { isDryRun: true }));
    });
    assert.deepEqual(replaced, three);
  });

  const replaceSix = async (): Promise<void> => {
    await shop.replacedBy(async () => {
      for (let turn = 0; turn < 6; turn++)
        await shop.replaceWithEmptyVolume(`shop-${turn % 3}`, `shop-${(turn + 1) % 3}`);
    });
    await coldKeys.check('shop');
  };
  await load.step('six pods are replaced with empty volumes', replaceSix);
  await shop.stopController('shop');
  await load.step('six more are replaced while the controller is stopped', replaceSix);

  const others = three.slice(0, 2);
  const awaitEndpoints = (names: readonly string[]): Promise<void> =>
    eventually(async () => assert.deepEqual(await shop.endpoints('shop'), names));
  await load.step('a dead pod leaves the others in the service, and closes the budget', async () => {
    const repair = await shop.crash('shop-2');
    await awaitEndpoints(others);
    // By its third restart, the other nodes have long seen it as down, and have been probed again.
    await shop.sh(
      `kubectl wait pod/shop-2 --for=jsonpath='{.status.containerStatuses[0].restartCount}'=3 --timeout=5m`,
    );
    assert.deepEqual(await shop.endpoints('shop'), others);
    await shop.assertProtected('shop-0');
    repair();
    await awaitEndpoints(three);
  });
  await load.finish();

  await step('after a restart of all pods with one missing, the service has endpoints', async () => {
    await shop.withholdVolume('shop-2');
    await shop.deletePods(three.join(' '));
    await awaitEndpoints(others);
    assert.ok(!isReady(shop.pod('shop-2')));
    // kube-proxy follows the endpoints a moment later.
    await eventually(() => shop.sh('kindred get cold-0'));
    await coldKeys.check('shop');
  });
}
