/** A cluster with a StatefulSet in each of three zones survives a bad upgrade, restarts, and gets larger volumes. */

import assert from 'node:assert/strict';
import { step } from '../../hosts/suite.ts';
import { Load } from '../load.ts';
import { eventually, isReady, type Namespace, procedure } from '../namespace.ts';

const last = 'shop-phx-ad-3-0';
const three = ['shop-phx-ad-1-0', 'shop-phx-ad-2-0', last];
const upgrade = 'helm upgrade shop deploy/helm --reuse-values';

export async function run(shop: Namespace): Promise<void> {
  const replacedBy = (commands: readonly string[]): Promise<readonly string[]> =>
    shop.replacedBy(() => shop.follow(commands));
  await step('the chart installs with zones, and the commands in its notes store a value', async () => {
    const flags = `--set 'zones={PHX-AD-1,PHX-AD-2,PHX-AD-3}' --set minReadySeconds=1`;
    const notes = await shop.install('deploy/helm', flags);
    const commands = notes.match(/^ {2}kubectl .*/gm) ?? [];
    // The service gets its endpoints a moment after the pods are ready.
    for (const command of commands) await eventually(() => shop.sh(command));
    await assert.rejects(shop.sh('kindred get greeting'), /TLS/);
    await shop.downloadCertificate('shop');
    await assert.rejects(
      shop.sh('unset KINDRED_CERT KINDRED_KEY; kindred get greeting'),
      /client certificate/,
    );
    assert.match(await shop.sh('kindred get greeting'), /hello/);
    await shop.awaitMembers(...three);
    // The controller publishes the members only if it can read the metrics.
    assert.equal(
      await shop.sh('kubectl get configmap shop-members -o jsonpath={.data.members}'),
      three.join(' '),
    );
  });

  await using load = new Load(shop, 'shop');
  await load.step('a change of settings replaces one pod at a time', async () => {
    assert.deepEqual(await replacedBy(procedure('Upgrade or change settings')), three);
  });

  await load.step('a bad upgrade stops at the first pod, and is rolled back', async () => {
    const badUpgrade = `${upgrade} --set config.no_such_setting=1`;
    assert.deepEqual(await shop.replacedBy(() => shop.pausedRollout(badUpgrade, last)), [last]);
    assert.deepEqual(await replacedBy(procedure('Roll back')), [last]);
  });

  await load.step('a change of an immutable field is rejected before it changes anything', async () => {
    const release = (): Promise<string> =>
      shop.sh(`helm history shop
        kubectl get statefulsets,deployments,poddisruptionbudgets -o custom-columns=:metadata.uid,:metadata.generation
        kubectl get configmaps -o custom-columns=:metadata.uid,:metadata.resourceVersion`);
    const before = await release();
    await assert.rejects(shop.sh(`${upgrade} --set storage.size=40Gi`), /Enlarge the volumes/);
    await assert.rejects(shop.sh(`${upgrade} --set storage.size=10Gi`), /Keep storage.size=20Gi/);
    await assert.rejects(shop.sh(`${upgrade} --set storage.storageClass=fast`), /Keep storage.storageClass/);
    await assert.rejects(
      shop.sh(`${upgrade} --set 'zones={phx-ad-1,phx-ad-2,phx-ad-3}'`),
      /zones can't change/,
    );
    assert.equal(await release(), before);
  });

  await load.step('the volumes are enlarged while the pods keep running', async () => {
    assert.deepEqual(await replacedBy(procedure('Enlarge the volumes')), []);
    // This loop does the work of a storage driver's resizer.
    await shop.sh(`kubectl get pvc --no-headers -o custom-columns=:metadata.name,:spec.volumeName,:spec.resources.requests.storage |
      while read -r claim volume size; do
        kubectl patch pv $volume --patch "spec: {capacity: {storage: $size}}"
        kubectl patch pvc $claim --subresource status --patch "status: {capacity: {storage: $size}}"
      done`);
    const sizes = (kind: string, path: string): Promise<string> =>
      shop.sh(`kubectl get ${kind} -o jsonpath='{.items[*].${path}.storage}'`);
    assert.equal(await sizes('pvc', 'status.capacity'), '40Gi 40Gi 40Gi');
    assert.equal(
      await sizes('statefulsets', 'spec.volumeClaimTemplates[0].spec.resources.requests'),
      '40Gi 40Gi 40Gi',
    );
  });

  await load.step('all nodes restart, one at a time', async () => {
    assert.deepEqual(await replacedBy(procedure('Restart all nodes')), three);
  });
  await load.finish();

  await step('pods that all return empty wait, even under the controller of the installation', async () => {
    // A rollback would fail because of the larger volumes. This is what Argo CD renders at every sync.
    const settings = JSON.parse(
      await shop.sh("kubectl get deployment shop-controller -o jsonpath='{..env[0].value}'"),
    );
    await shop.sh(`kubectl set env deployment/shop-controller SETTINGS='${JSON.stringify({ ...settings, isInstall: true })}'
      kubectl rollout status deployment/shop-controller
      kubectl patch $(kubectl get pv -o name | grep /${shop.name}-) --patch 'spec: {capacity: {storage: 40Gi}}'
      kubectl delete pvc --all --wait=false`);
    await shop.deletePods(three.join(' '));
    const log = (): Promise<string> => shop.sh('kubectl logs deployment/shop-controller');
    await eventually(async () => {
      for (const name of three) assert.match(await shop.sh(`kubectl logs ${name}`), /cluster init/);
      assert.match(await log(), /waiting for .* to be ready/);
    });
    assert.doesNotMatch(await log(), /founding the cluster/);
    assert.ok(!three.some((name) => isReady(shop.pod(name))));
    const [init = ''] = procedure('Founding', 'reference');
    await shop.sh(init.replace('shop-0', last).replace('stores', shop.name));
    await shop.awaitMembers(...three);
  });
}
