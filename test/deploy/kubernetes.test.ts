/** The Helm chart on a real control plane with real nodes. The procedures come from docs/operating/kubernetes.md. */

import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, type TestContext, test, vi } from 'vitest';
import { root } from '../../tools/command.ts';
import { releaseCommits } from '../../tools/releases.ts';
import { StrictLoad } from '../support/clusters/strict-load.ts';
import { ControlPlane, type Shell } from './control-plane.ts';
import { FakeKubelet, type ScheduledPod } from './fake-kubelet.ts';
import { needProgram } from './tools.ts';

const page = readFileSync(join(root, 'docs/operating/kubernetes.md'), 'utf8');
const options = { tags: 'slow', timeout: 1_200_000, concurrent: true };
const small = '--set config.cluster.partitions=64';
const untilReady = '--wait --timeout=10m';
const awaitRollout = 'kubectl rollout status deployment/shop-controller';

let plane: ControlPlane | undefined;
let planeStarted: Promise<void> | undefined;
afterAll(() => plane?.stop());

/** The commands in the first code block under a heading of the page. */
function procedure(heading: string): readonly string[] {
  const block = new RegExp(`^### ${heading}\n[^]*?\`\`\`sh\n([^]*?)\n\`\`\``, 'm').exec(page)?.[1];
  if (block === undefined) throw new Error(`the page has no procedure "${heading}"`);
  return block.split(/(?<!\\)\n/);
}

function eventually<Result>(check: () => Result | Promise<Result>): Promise<Result> {
  return vi.waitFor(check, { timeout: 180_000, interval: 200 });
}

function isReady({ metadata, status }: ScheduledPod): boolean {
  const conditions = metadata.deletionTimestamp === undefined ? (status.conditions ?? []) : [];
  return conditions.some(({ type, status: value }) => type === 'Ready' && value === 'True');
}

/** A namespace for the release "shop". The test fails if two of `members` are ever down at the same time. */
class Namespace {
  readonly kubelet: FakeKubelet;
  readonly directory: string;
  sh!: Shell;
  members: readonly string[] = [];
  readonly #plane: ControlPlane;
  readonly #name: string;
  readonly #expect: TestContext['expect'];
  readonly #outages = new Set<string>();
  readonly #wereReady = new Set<string>();
  #pods: readonly ScheduledPod[] = [];

  static async create(name: string, firstPod: string, context: TestContext): Promise<Namespace> {
    for (const program of ['etcd', 'kube-apiserver', 'kube-controller-manager', 'kubectl', 'helm'])
      needProgram(program, context);
    plane ??= new ControlPlane();
    planeStarted ??= plane.start();
    await planeStarted;
    await plane.call('POST', '/api/v1/namespaces', { metadata: { name } });
    const namespace = new Namespace(plane, name, context);
    const [port] = await namespace.kubelet.portsOf(firstPod);
    namespace.sh = plane.shell(name, { KINDRED_ENDPOINT: `127.0.0.1:${port}` });
    return namespace;
  }

  constructor(
    controlPlane: ControlPlane,
    name: string,
    { expect, onTestFinished, onTestFailed }: TestContext,
  ) {
    this.#plane = controlPlane;
    this.#name = name;
    this.#expect = expect;
    this.directory = join(controlPlane.directory, name);
    mkdirSync(this.directory);
    this.kubelet = new FakeKubelet(controlPlane, name);
    this.kubelet.onPods = (pods) => {
      this.#pods = pods;
      for (const pod of pods.filter(isReady)) this.#wereReady.add(pod.metadata.uid);
      // On a busy machine, a running node can briefly be unready through no fault of the chart.
      const up = pods.filter(
        ({ metadata: { name: id, uid, deletionTimestamp } }) =>
          this.#wereReady.has(uid) && deletionTimestamp === undefined && !this.kubelet.broken.has(id),
      );
      const down = this.members.filter((id) => !up.some(({ metadata }) => metadata.name === id));
      if (down.length > 1) this.#outages.add(down.join(' and '));
    };
    onTestFailed(() => void process.stderr.write(`${this.kubelet.logs()}\n`));
    onTestFinished(() => this.kubelet.stop());
  }

  /** Waits until these pods are ready, and watches them from then on. */
  async awaitMembers(...members: readonly string[]): Promise<void> {
    const ready = () => this.#pods.filter(isReady).map(({ metadata }) => metadata.name);
    await eventually(() => this.#expect(ready()).toEqual(this.#expect.arrayContaining([...members])));
    this.members = members;
  }

  /** Runs commands as an operator would: waits for new nodes to appear, and copies the ID of a plan into the next command. */
  async follow(commands: readonly string[]): Promise<void> {
    let output = '';
    for (const command of commands) {
      for (const [, id] of command.matchAll(/--add (\S+)/g)) await this.awaitWaiting(id as string);
      output = await this.sh(command.replace('PLAN', /^plan (\w+)/m.exec(output)?.[1] ?? 'PLAN'));
    }
  }

  async awaitWaiting(id: string): Promise<void> {
    const status = () => this.sh('kindred cluster status');
    await eventually(async () => this.#expect(await status()).toContain(`${id} is waiting to join`));
  }

  /** Runs `action`, and returns the members whose pods it replaced. */
  async replacedBy(action: () => Promise<unknown>): Promise<readonly string[]> {
    const before = new Set(this.#pods.map(({ metadata }) => metadata.uid));
    try {
      await action();
    } finally {
      this.#expect([...this.#outages], 'members that were down at the same time').toEqual([]);
    }
    const kept = this.#pods.filter(({ metadata }) => before.has(metadata.uid) && !metadata.deletionTimestamp);
    return this.members.filter((id) => !kept.some(({ metadata }) => metadata.name === id));
  }

  /** Starts a rollout that must replace `name` and then pause, because the new pod doesn't become ready. */
  async pausedRollout(command: string, name: string): Promise<void> {
    const uid = () => this.#pods.find(({ metadata }) => metadata.name === name)?.metadata.uid;
    const before = uid();
    await this.sh(command);
    await eventually(() => this.#expect([before, undefined]).not.toContain(uid()));
    await this.#expect(this.sh(`${awaitRollout} --timeout=3s`)).rejects.toThrow('timed out');
  }

  /** Tries what `kubectl drain` would do, without deleting the pod. */
  evict(name: string): Promise<unknown> {
    const path = `/api/v1/namespaces/${this.#name}/pods/${name}/eviction?dryRun=All`;
    return this.#plane.call('POST', path, { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name } });
  }

  endpoints(host: string): Promise<string[]> {
    return Promise.all(this.members.map(async (name) => `${host}:${(await this.kubelet.portsOf(name))[0]}`));
  }
}

test('a cluster from the 0.2.0 chart upgrades, grows, shrinks and grows again', options, async (context) => {
  const { expect } = context;
  const shop = await Namespace.create('grown', 'shop-0', context);
  const { sh, kubelet, directory } = shop;
  const four = ['shop-0', 'shop-1', 'shop-2', 'shop-added-0'];
  await sh(`set -o pipefail; git archive ${releaseCommits['0.2.0']} deploy/helm | tar -x -C ${directory}`);
  await sh(`helm install shop ${directory}/deploy/helm ${small} --set addedNodes=1`);
  await shop.awaitMembers(...four.slice(0, 3));
  await sh('kindred put cart apples');
  await shop.follow(['kindred cluster plan --add shop-added-0', 'kindred cluster apply PLAN --watch']);
  await shop.awaitMembers(...four);
  await using load = new StrictLoad(await shop.endpoints('127.0.0.1'));

  // With --reuse-values, the values that the 0.2.0 chart didn't have are missing.
  const upgrade = 'helm upgrade shop deploy/helm --reuse-values';
  await expect(sh(`${upgrade} --set addedNodes=0`)).rejects.toThrow('plan --remove shop-added-0');
  expect(await shop.replacedBy(() => sh(`${upgrade} --set minReadySeconds=1 ${untilReady}`))).toEqual(four);

  // Pods that wait to be added don't use up the disruption budget, but a member that is down does.
  const [scaleUp = '', ...add] = procedure('Add nodes');
  await sh(scaleUp);
  await shop.awaitWaiting('shop-added-1');
  await eventually(() => shop.evict('shop-1'));
  kubelet.broken.add('shop-1');
  await eventually(() => expect(shop.evict('shop-2')).rejects.toThrow('disruption budget'));

  // While that member is down, an upgrade leaves the others alone. The waiting pod doesn't block the rest of the rollout.
  const [change = '', ...wait] = procedure('Upgrade or change settings');
  expect(await shop.replacedBy(() => shop.pausedRollout(change, 'shop-1'))).toEqual(['shop-1']);
  kubelet.broken.clear();
  expect(await shop.replacedBy(() => shop.follow(wait))).toEqual(['shop-0', 'shop-2', 'shop-added-0']);

  const addLast = add.map((command) => command.replace(' --add shop-added-0', ''));
  await shop.follow(addLast);
  await shop.awaitMembers(...four, 'shop-added-1');
  await sh(`kubectl wait configmap/shop-members --for=jsonpath='{.data.count}'=5 --timeout=2m`);
  await expect(sh(`${upgrade} --set addedNodes=1`)).rejects.toThrow('plan --remove shop-added-1');
  await expect(sh(`${upgrade} --set nodes=4`)).rejects.toThrow('increase addedNodes instead');

  // The volume claim outlives the pod here, as it does if an operator skips the last step.
  const remove = procedure('Remove nodes');
  shop.members = four;
  const claim = (): Promise<string> => sh('kubectl get pvc data-shop-added-1 -o jsonpath={.metadata.uid}');
  const claimBefore = await claim();
  expect(await shop.replacedBy(() => shop.follow(remove.slice(0, -1)))).toEqual([]);
  expect(await claim()).toBe(claimBefore);
  const growAgain = [`${scaleUp} --set storage.keepRemoved=false`, ...addLast];
  expect(await shop.replacedBy(() => shop.follow(growAgain))).toEqual([]);
  await shop.awaitMembers(...four, 'shop-added-1');
  expect(await claim()).not.toBe(claimBefore);

  shop.members = four;
  expect(await shop.replacedBy(() => shop.follow(remove))).toEqual([]);
  expect(await sh('kubectl get pods,pvc -o name')).not.toContain('shop-added-1');
  expect(await sh('kindred get cart')).toContain('apples');
  await load.finish();
});

test(
  'a cluster with zones and TLS installs, restarts, and survives a bad upgrade',
  options,
  async (context) => {
    const { expect } = context;
    needProgram('openssl', context);
    const shop = await Namespace.create('zoned', 'shop-phx-ad-1-0', context);
    const { sh, directory } = shop;
    const newKey = 'openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90';
    await sh(`cd ${directory}
    ${newKey} -subj /CN=ca -keyout ca.key -out ca.crt
    ${newKey} -subj /CN=shop -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE \
      -addext 'subjectAltName=DNS:*.shop-peers.zoned.svc,DNS:localhost' -addext extendedKeyUsage=serverAuth,clientAuth
    kubectl create secret generic shop-tls --from-file=tls.crt --from-file=tls.key --from-file=ca.crt`);
    await sh(`helm install shop deploy/helm ${small} --set 'zones={PHX-AD-1,PHX-AD-2,PHX-AD-3}' --set minReadySeconds=1 \
    --set tls.secret=shop-tls --set config.tls.client_certificates=required ${untilReady}`);
    const three = ['shop-phx-ad-1-0', 'shop-phx-ad-2-0', 'shop-phx-ad-3-0'];
    await shop.awaitMembers(...three);
    // The controller publishes the members only if it can read the metrics.
    expect(await sh('kubectl get configmap shop-members -o jsonpath={.data.members}')).toBe(three.join(' '));
    const [ca, cert, key] = ['ca.crt', 'tls.crt', 'tls.key'].map((name) =>
      readFileSync(join(directory, name)),
    );
    await using load = new StrictLoad(await shop.endpoints('localhost'), { tls: { ca, cert, key } });

    expect(await shop.replacedBy(() => shop.follow(procedure('Upgrade or change settings')))).toEqual(three);

    const last = 'shop-phx-ad-3-0';
    const badUpgrade = 'helm upgrade shop deploy/helm --reuse-values --set config.no_such_setting=1';
    expect(await shop.replacedBy(() => shop.pausedRollout(badUpgrade, last))).toEqual([last]);
    expect(await shop.replacedBy(() => shop.follow(procedure('Roll back')))).toEqual([last]);

    expect(await shop.replacedBy(() => shop.follow(procedure('Restart all nodes')))).toEqual(three);
    await load.finish();
  },
);

test(
  'the chart rejects a new number of shards, and a second release takes over the data',
  options,
  async (context) => {
    const { expect } = context;
    const shop = await Namespace.create('sharded', 'shop-0', context);
    const { sh, kubelet, directory } = shop;
    await sh(`helm install shop deploy/helm ${small} --set minReadySeconds=1 ${untilReady}`);
    await sh('kindred put cart apples');
    // The second release copies these values, and must still found a cluster.
    await sh('helm upgrade shop deploy/helm --reuse-values --set config.initial_cluster_state=existing');
    await sh(awaitRollout);
    const upgrade = (release: string, shards: number): Promise<string> =>
      sh(`helm upgrade ${release} deploy/helm --reuse-values --set shards=${shards} --dry-run=server`);
    await expect(upgrade('shop', 2)).rejects.toThrow(/Keep shards=1\..*Change the number of shards/);

    const [[oldPort], [newPort]] = [await kubelet.portsOf('shop-0'), await kubelet.portsOf('shop2-0')];
    await shop.follow(
      procedure('Change the number of shards').map((command) =>
        command
          .replace('/tmp', directory)
          .replace('shards=8', 'shards=2')
          .replace('shop:7400', `127.0.0.1:${oldPort}`)
          .replace('shop2:7400', `127.0.0.1:${newPort}`),
      ),
    );
    expect(await sh(`kindred get cart -e 127.0.0.1:${newPort}`)).toContain('apples');
    expect(await sh('kubectl get configmap shop2-members -o jsonpath={.data.members}')).toBe(
      'shop2-0 shop2-1 shop2-2',
    );
    await upgrade('shop2', 2);
    for (const shards of [1, 4]) await expect(upgrade('shop2', shards)).rejects.toThrow('Keep shards=2.');

    // A change that skipped the check can be undone.
    await sh(
      "kubectl get configmap shop2 -o yaml | sed 's/shards: 2/shards: 4/' | kubectl replace --field-manager=helm -f -",
    );
    await upgrade('shop2', 2);
  },
);
