/**
 * Checks that the Helm chart renders consistent manifests and a configuration that nodes accept.
 *
 * @module-tag slow
 */

import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, type TestContext, test, vi } from 'vitest';
import { parse, parseAllDocuments } from 'yaml';
import { root, runCommand } from '../../tools/command.ts';
import { previousRelease, releaseCommits } from '../../tools/releases.ts';
import { RealCluster } from '../support/clusters/real-cluster.ts';
import { schedulerMetrics } from './backup-scheduler.ts';
import { ControlPlane, type Shell } from './control-plane.ts';
import {
  configurationOf,
  imageSettings,
  needProgram,
  type PrintedConfig,
  parseDeployed,
  readDeployed,
} from './tools.ts';

const chart = join(root, 'deploy', 'helm');
const directory = mkdtempSync(join(tmpdir(), 'kindred-chart-'));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

interface Manifest {
  readonly kind: string;
  readonly metadata: { readonly name: string };
  readonly spec?: object;
}
interface StatefulSet extends Manifest {
  readonly spec: {
    readonly replicas: number;
    readonly updateStrategy?: { readonly type: string };
    readonly template: {
      readonly metadata: { readonly annotations: Readonly<Record<string, string>> };
      readonly spec: {
        readonly nodeSelector?: Readonly<Record<string, string>>;
        readonly containers: readonly [
          {
            readonly command?: readonly string[];
            readonly args: readonly string[];
            readonly image: string;
            readonly env: readonly { readonly name: string; readonly value?: string }[];
          },
        ];
      };
    };
  };
}

/** `helm template` can't generate certificates, so most tests name their own. */
const ownCertificates = 'tls.secret=shop-tls,tls.clientSecret=shop-admin';
const noCertificates = 'tls.secret=,tls.clientSecret=';
const open = `${noCertificates},insecure=true`;

async function render(...values: readonly string[]): Promise<readonly Manifest[]> {
  const { exitCode, stdout, output } = await runCommand('helm', [
    'template',
    'shop',
    chart,
    '--namespace',
    'stores',
    // When built from source, Helm assumes a very old Kubernetes version.
    '--kube-version',
    '1.30.0',
    ...[ownCertificates, ...values].flatMap((value) => ['--set', value]),
  ]);
  expect(exitCode, output).toBe(0);
  return parseAllDocuments(stdout).map((document) => {
    expect(document.errors).toEqual([]);
    return document.toJS() as Manifest;
  });
}

function setsOf(manifests: readonly Manifest[]): readonly StatefulSet[] {
  return manifests.filter(({ kind }) => kind === 'StatefulSet') as StatefulSet[];
}

/** Returns each pod's effective configuration, as validated by the server. */
async function configurations(manifests: readonly Manifest[]): Promise<readonly PrintedConfig[]> {
  const map = manifests.find(({ kind }) => kind === 'ConfigMap') as Manifest & {
    readonly data: Readonly<Record<string, string>>;
  };
  const file = join(directory, 'kindred.yaml');
  writeFileSync(file, map.data['kindred.yaml'] as string);
  const sets = setsOf(manifests);
  const pods = sets.flatMap(({ metadata, spec }) =>
    Array.from({ length: spec.replicas }, (_, index) => ({ name: `${metadata.name}-${index}`, spec })),
  );
  return await Promise.all(
    pods.map(({ name, spec }) => {
      const [{ args, env }] = spec.template.spec.containers;
      const variables = env.flatMap(({ name: variable, value }) =>
        value === undefined ? [] : [[variable, value]],
      );
      return configurationOf(
        args.map((argument) =>
          argument.replace('/etc/kindred/kindred.yaml', file).replaceAll('$(KINDRED_NODE)', name),
        ),
        { ...imageSettings().environment, ...Object.fromEntries(variables), KINDRED_NODE: name },
      );
    }),
  );
}

test('a node accepts the default configuration', async () => {
  const file = join(directory, 'values.json');
  writeFileSync(file, `${JSON.stringify(parseDeployed<{ config: object }>('helm/values.yaml').config)}\n`);
  const members = ['--member', 'a@127.0.0.1', '--member', 'b@127.0.0.2', '--member', 'c@127.0.0.3'];
  await configurationOf(['server', '--config', file, '--node', 'a', ...members], {});
});

test('every pod is a member under its own name', async (context) => {
  needProgram('helm', context);
  const lint = await runCommand('helm', ['lint', '--strict', chart]);
  expect(lint.exitCode, lint.output).toBe(0);
  const manifests = await render('config.hints.bytes_max=2147483648');
  const nodes = await configurations(manifests);
  const names = ['shop-0', 'shop-1', 'shop-2'];
  expect(nodes.map(({ node }) => node)).toEqual(names);
  const services = manifests.filter(({ kind }) => kind === 'Service').map(({ metadata }) => metadata.name);
  expect(services).toEqual(['shop', 'shop-peers']);
  expect(nodes[0]?.members.map(({ id, host }) => [id, host])).toEqual(
    names.map((name) => [name, `${name}.shop-peers.stores.svc`]),
  );
});

test('clients of the service may discover the pods, unless the values forbid it', async (context) => {
  needProgram('helm', context);
  const discovery = async (...values: string[]): Promise<unknown> =>
    setsOf(await render(...values))[0]?.spec.template.spec.containers[0].env.find(
      ({ name }) => name === 'KINDRED_LISTEN_DISCOVERY',
    )?.value;
  expect(await discovery()).toBe('always');
  expect(await discovery('config.listen.discovery=never')).toBe('never');
  expect(await discovery('config.listen.discovery=auto')).toBe('auto');
});

test.for(['nodes=3', 'addedNodes=1', 'shards=2'])(
  'with %s, the budget counts synced pods, and leaves its limit to the controller',
  async (values, context) => {
    needProgram('helm', context);
    const manifests = await render(values);
    const budgets = manifests.filter(({ kind }) => kind === 'PodDisruptionBudget');
    expect(budgets.map(({ spec = {} }) => Object.keys(spec))).toEqual([['selector']]);
    for (const set of manifests.filter(({ kind }) => kind === 'StatefulSet'))
      expect(JSON.stringify(set)).toContain('"path":"/readyz?synced"');
  },
);

test('initial and added pods run the given number of shards, whose ports the network policy opens', async (context) => {
  needProgram('helm', context);
  const manifests = await render('shards=4', 'addedNodes=1');
  for (const { node, members } of await configurations(manifests))
    expect(members).toContainEqual(expect.objectContaining({ id: node, shards: 4 }));
  const policy = JSON.stringify(manifests.find(({ kind }) => kind === 'NetworkPolicy'));
  expect(policy).toContain('{"port":7501,"endPort":7503}');
  expect(policy).toContain('{"port":7401,"endPort":7404}');
});

test.for([
  [
    'shards=8',
    'only 192 MiB, but should have at least 512 MiB.\nRaise resources.limits.memory and resources.requests.memory to 5600Mi.',
  ],
  ['shards=4,resources.limits.memory=2.5G', 'only 447 MiB'],
  ['shards=4,resources.limits.memory=2147483648', 'only 384 MiB'],
  [
    'shards=4,resources.limits.memory=8Gi,config.memory.budget_bytes=1073741824',
    'Raise config.memory.budget_bytes to 2147483648',
  ],
  ['shards=8,resources.limits.memory=5600Mi', undefined],
  ['shards=8,resources.limits=null', undefined],
  ['shards=8,resources=null,config.memory=null,config.timeouts=null', undefined],
  ['shards=8,extraEnv[0].name=KINDRED_MEMORY_BUDGET_BYTES,extraEnv[0].value=4294967296', undefined],
  ['resources.limits.memory=256Mi', undefined],
] as const)(
  'with %s, the notes warn only about too little memory per shard',
  async ([values, warning], context) => {
    needProgram('helm', context);
    // Helm prints the notes only when it installs a chart, so a copy of the chart renders them as a manifest.
    const copy = mkdtempSync(join(directory, 'chart-'));
    cpSync(chart, copy, { recursive: true });
    const notes = `{{ define "notes" }}${readDeployed('helm/templates/NOTES.txt')}{{ end }}`;
    writeFileSync(join(copy, 'templates/notes.yaml'), `${notes}notes: {{ include "notes" . | toJson }}`);
    const flags = [
      '--kube-version',
      '1.30.0',
      '--show-only',
      'templates/notes.yaml',
      '--set',
      `${open},${values}`,
    ];
    const { exitCode, stdout, output } = await runCommand('helm', ['template', copy, ...flags]);
    expect(exitCode, output).toBe(0);
    if (warning === undefined) expect(stdout).not.toContain('WARNING');
    else expect(parse(stdout).notes).toContain(warning);
  },
);

test('a pod has time to drain, and to report its stuck shards', async (context) => {
  needProgram('helm', context);
  const podOf = async (...values: string[]): Promise<unknown> =>
    setsOf(await render(...values))[0]?.spec.template.spec;
  expect(await podOf()).toMatchObject({ terminationGracePeriodSeconds: 30 });
  expect(await podOf('config.timeouts.drain_ms=45500')).toMatchObject({ terminationGracePeriodSeconds: 66 });
});

test('all nodes use the certificate from the TLS secret, and require one from every caller', async (context) => {
  needProgram('helm', context);
  const manifests = await render();
  for (const { tls } of await configurations(manifests)) {
    expect(tls).toMatchObject({
      certificate: '/etc/kindred-tls/tls.crt',
      clients: 'required',
      client_certificates: 'required',
      peers: 'required',
      node_name: '{id}.shop-peers.stores.svc',
    });
  }
});

test('the client service exposes the HTTP API only if it is enabled, under names that the nodes accept', async (context) => {
  needProgram('helm', context);
  const serviceOf = (manifests: readonly Manifest[]): object | undefined =>
    manifests.find(({ kind }) => kind === 'Service')?.spec;
  expect(serviceOf(await render())).toMatchObject({ ports: [{ port: 7400 }] });
  const manifests = await render('config.http.api=true', 'config.http.allowed_hosts={db.example.com}');
  expect(serviceOf(manifests)).toMatchObject({
    ports: [{ port: 7400 }, { port: 7600, appProtocol: 'https' }],
  });
  const [node] = await configurations(manifests);
  expect(node?.http).toMatchObject({
    api: true,
    allowed_hosts: [
      'shop',
      'shop.stores',
      'shop.stores.svc',
      'shop.stores.svc.cluster.local',
      '*.shop-peers.stores.svc.cluster.local',
      'db.example.com',
    ],
  });
});

test('each zone has a StatefulSet that is pinned to it', async (context) => {
  needProgram('helm', context);
  const manifests = await render('nodes=6', 'zones={eu-1a,eu-1b,eu-1c}');
  const nodes = await configurations(manifests);
  expect(nodes.map(({ node }) => node)).toEqual(nodes[0]?.members.map(({ id }) => id));
  expect(nodes[0]?.members.map(({ id, zone }) => [id, zone])).toContainEqual(['shop-eu-1b-1', 'eu-1b']);
  const sets = setsOf(manifests);
  for (const { metadata, spec } of sets) {
    const zone = metadata.name.replace('shop-', '');
    expect(spec.template.spec.nodeSelector).toEqual({ 'topology.kubernetes.io/zone': zone });
  }
  const uneven = await runCommand('helm', [
    'template',
    chart,
    '--kube-version',
    '1.30.0',
    '--set',
    `${open},nodes=4`,
    '--set',
    'zones={a,b,c}',
  ]);
  expect(uneven.exitCode).not.toBe(0);
  expect(uneven.output).toContain('4 nodes cannot be divided evenly among 3 zones');
});

test("added nodes get separate StatefulSets, join through the initial nodes, and don't affect them", async (context) => {
  needProgram('helm', context);
  const before = await render('nodes=3', 'zones={eu-1a,eu-1b,eu-1c}');
  const after = await render('nodes=3', 'addedNodes=3', 'zones={eu-1a,eu-1b,eu-1c}');
  for (const { spec } of setsOf(before)) expect(setsOf(after).map((set) => set.spec)).toContainEqual(spec);
  const nodes = await configurations(after);
  const host = (name: string): string => `${name}.shop-peers.stores.svc`;
  expect(nodes.map(({ node, join }) => [node, join.length])).toEqual([
    ['shop-eu-1a-0', 0],
    ['shop-added-eu-1a-0', 3],
    ['shop-eu-1b-0', 0],
    ['shop-added-eu-1b-0', 3],
    ['shop-eu-1c-0', 0],
    ['shop-added-eu-1c-0', 3],
  ]);
  expect(nodes[1]).toMatchObject({
    join: ['a', 'b', 'c'].map((zone) => ({ host: host(`shop-eu-1${zone}-0`), peer_port: 7500 })),
    members: [{ id: 'shop-added-eu-1a-0', host: host('shop-added-eu-1a-0'), zone: 'eu-1a' }],
  });
});

test('Kubernetes never restarts pods for an update, because it would restart several at once', async (context) => {
  needProgram('helm', context);
  const sets = setsOf(await render('addedNodes=1'));
  expect(sets.map(({ spec }) => spec.updateStrategy?.type)).toEqual(['OnDelete', 'OnDelete']);
});

test('any zone name gives valid pod names, and the nodes keep the original name as their zone', async (context) => {
  needProgram('helm', context);
  const nodes = await configurations(await render('addedNodes=3', 'zones={PHX-AD-1,rack_b,eu.c}'));
  expect(nodes[0]?.members.map(({ id, zone }) => [id, zone])).toEqual([
    ['shop-eu-c-0', 'eu.c'],
    ['shop-phx-ad-1-0', 'PHX-AD-1'],
    ['shop-rack-b-0', 'rack_b'],
  ]);
  expect(nodes[1]?.members).toMatchObject([{ id: 'shop-added-phx-ad-1-0', zone: 'PHX-AD-1' }]);
  await expect(render('zones={a,A,b}')).rejects.toThrow('two zones would share the StatefulSet shop-a');
  await expect(render(`zones={${'z'.repeat(48)}}`)).rejects.toThrow('Use a shorter release name');
});

test.for([
  [[open], undefined, 'kubernetes.io/h2c'],
  [[], 'https', 'https'],
  [['insecure=true', 'config.tls.metrics=off'], undefined, 'https'],
  [['insecure=true', 'config.tls.clients=optional'], undefined, 'kubernetes.io/h2c'],
  [[open, 'config.tls.certificate=/mounted/tls.crt'], 'https', 'https'],
] as const)(
  'with %j, Prometheus gets the scheme %s and gateways get %s',
  async ([values, scheme, appProtocol], context) => {
    needProgram('helm', context);
    const manifests = await render(...values);
    expect(setsOf(manifests)[0]?.spec.template.metadata.annotations['prometheus.io/scheme']).toBe(scheme);
    expect(manifests.find(({ kind }) => kind === 'Service')?.spec).toMatchObject({
      ports: [{ appProtocol }],
    });
  },
);

test('the listen address, extra variables and extra volumes reach the nodes', async (context) => {
  needProgram('helm', context);
  const manifests = await render(
    'config.listen.host=::',
    'extraEnv[0].name=KINDRED_TLS_CA,extraEnv[0].value=/etc/trust/bundle.pem',
    'extraVolumes[0].name=trust,extraVolumes[0].configMap.name=trust',
    'extraVolumeMounts[0].name=trust,extraVolumeMounts[0].mountPath=/etc/trust',
  );
  const [node] = await configurations(manifests);
  expect(node).toMatchObject({ listen: { host: '::' }, tls: { ca: '/etc/trust/bundle.pem' } });
  const pod = setsOf(manifests)[0]?.spec.template.spec;
  expect(pod).toMatchObject({
    volumes: expect.arrayContaining([{ name: 'trust', configMap: { name: 'trust' } }]),
    containers: [{ volumeMounts: expect.arrayContaining([{ name: 'trust', mountPath: '/etc/trust' }]) }],
  });
  // Server-side apply rejects a variable that appears twice.
  expect(pod?.containers[0].env.filter(({ name }) => name === 'KINDRED_TLS_CA')).toHaveLength(1);
});

/** Returns the template of the scheduler's pod, if the chart has one. */
async function schedulerPod(
  ...values: readonly string[]
): Promise<StatefulSet['spec']['template'] | undefined> {
  const deployment = (await render(...values)).find(({ metadata }) => metadata.name === 'shop-backup');
  return (deployment as StatefulSet | undefined)?.spec.template;
}

test("the scheduler runs only if there is a repository, and makes a backup with its pod's settings", async (context) => {
  needProgram('helm', context);
  expect(await schedulerPod()).toBeUndefined();
  // An upgrade with --reuse-values from an earlier chart has no backup section.
  expect(await schedulerPod('backup=null')).toBeUndefined();
  await using cluster = await RealCluster.start({ nodes: 1 });
  const pod = await schedulerPod(
    open,
    `backup.repo=${join(directory, 'repository')},backup.keySecret=shop-key,backup.every=30m,backup.keep=null`,
    `backup.extraEnv[0].name=KINDRED_ENDPOINT,backup.extraEnv[0].value=${cluster.nodes[0]?.address}`,
  );
  // The client service, the disruption budget and the controller select the nodes by this label.
  expect(pod).toMatchObject({
    metadata: { labels: { 'app.kubernetes.io/name': 'kindred-backup' } },
    spec: { volumes: [{ secret: { secretName: 'shop-key' } }] },
  });
  const [{ args, env }] = (pod as NonNullable<typeof pod>).spec.containers;
  const variables = env.map(({ name, value = '' }) => [
    name,
    value.replace('/etc/kindred-backup', directory),
  ]);
  expect(variables.map(([name]) => name)).toEqual(['KINDRED_BACKUP_KEY_FILE', 'KINDRED_ENDPOINT']);
  const metrics = await schedulerMetrics(
    args.map((argument) => argument.replace('0.0.0.0:7900', '127.0.0.1:0')),
    { ...imageSettings().environment, ...Object.fromEntries(variables) },
  );
  expect(metrics).toContain('kindred_backup_interval_seconds 1800');
});

test('the scheduler needs a key unless encryption is off, and gets only the CA of the TLS secret', async (context) => {
  needProgram('helm', context);
  const repository = 'backup.repo=s3://acme/shop';
  await expect(render(repository)).rejects.toThrow('backups need either backup.keySecret');
  const values = [repository, 'backup.extraArgs={--no-encryption}', 'tls.clientSecret=,insecure=true'];
  const endpoint = { name: 'KINDRED_ENDPOINT', value: 'shop.stores.svc:7400' };
  expect((await schedulerPod(...values))?.spec).toMatchObject({
    containers: [{ env: [{ name: 'KINDRED_CA', value: '/etc/kindred-tls/ca.crt' }, endpoint] }],
    volumes: [{ secret: { secretName: 'shop-tls', items: [{ key: 'ca.crt' }] } }],
  });
  const plain = await schedulerPod(...values, 'config.tls.clients=off');
  expect(plain?.spec.containers[0].env).toEqual([endpoint]);
});

/** Returns the pod templates of all workloads by name, with the backup scheduler. */
async function podTemplates(...values: readonly string[]): Promise<Readonly<Record<string, object>>> {
  const manifests = await render('backup.repo=s3://acme/shop,backup.keySecret=shop-key', ...values);
  const workloads = manifests.filter(({ kind }) => ['StatefulSet', 'Deployment', 'Job'].includes(kind));
  return Object.fromEntries(
    (workloads as StatefulSet[]).map(({ metadata, spec }) => [metadata.name, spec.template]),
  );
}

test("every pod gets the operator's placement and metadata, and keeps its own", async (context) => {
  needProgram('helm', context);
  const pods = await podTemplates(
    'zones={a,b,c},addedNodes=3,nodeSelector.pool=db,tolerations[0].key=db,priorityClassName=high',
    'podLabels.team=carts,podAnnotations.owner=ops',
  );
  expect(Object.keys(pods)).toHaveLength(9);
  for (const pod of Object.values(pods))
    expect(pod).toMatchObject({
      metadata: {
        labels: { team: 'carts', 'app.kubernetes.io/instance': 'shop' },
        annotations: { owner: 'ops' },
      },
      spec: { nodeSelector: { pool: 'db' }, tolerations: [{ key: 'db' }], priorityClassName: 'high' },
    });
  expect(pods['shop-added-b']).toMatchObject({
    metadata: { labels: { 'kindred/zone': 'b' }, annotations: { 'prometheus.io/port': '7600' } },
    spec: { nodeSelector: { 'topology.kubernetes.io/zone': 'b' } },
  });
  expect(pods['shop-controller']).toHaveProperty('spec.nodeSelector', { pool: 'db' });
});

test("only the nodes' pods get the nodes' key", async (context) => {
  needProgram('helm', context);
  const holders = async (secret: string): Promise<readonly string[]> =>
    Object.entries(await podTemplates()).flatMap(([name, pod]) =>
      JSON.stringify(pod).includes(`"${secret}"`) ? name : [],
    );
  expect(await holders('shop-tls')).toEqual(['shop']);
  expect((await holders('shop-admin')).toSorted()).toEqual(['shop-backup', 'shop-controller']);
  expect((await podTemplates('tls.clientSecret=,insecure=true'))['shop-controller']).toHaveProperty(
    'spec.volumes.2.secret.items',
    [{ key: 'ca.crt', path: 'ca.crt' }],
  );
});

test('insecure reaches the nodes in a variable, unless their image would reject it', async (context) => {
  needProgram('helm', context);
  const manifests = await render(open);
  expect((await configurations(manifests))[0]).toMatchObject({ insecure: true, tls: { clients: 'off' } });
  expect(JSON.stringify(manifests.find(({ kind }) => kind === 'ConfigMap'))).not.toContain('insecure');
  expect(JSON.stringify(await render())).not.toContain('KINDRED_INSECURE');
  expect(JSON.stringify(await render(open, `image.tag=${previousRelease}`))).not.toContain(
    'KINDRED_INSECURE',
  );
});

test.for([
  ['', 0],
  ['shop-0 shop-2 shop-added-0 elsewhere', 0],
  ['shop-0 shop-added-0 shop-added-1', 1],
] as const)(
  'with the members "%s", the check before a rollback exits with %i',
  async ([members, code], context) => {
    needProgram('helm', context);
    const job = (await render('addedNodes=1')).find(({ kind }) => kind === 'Job') as StatefulSet;
    const [{ command = [], env }] = job.spec.template.spec.containers;
    const { exitCode, output } = await runCommand('env', [
      `PODS=${env[0]?.value}`,
      `MEMBERS=${members}`,
      ...command,
    ]);
    expect(exitCode, output).toBe(code);
    expect(output.includes('--remove shop-added-1')).toBe(code === 1);
  },
);

test('an affinity adds to the rule that keeps the nodes apart, and the other pods get only its rules about machines', async (context) => {
  needProgram('helm', context);
  const required = 'requiredDuringSchedulingIgnoredDuringExecution';
  const values = [
    `affinity.nodeAffinity.${required}.nodeSelectorTerms[0].matchExpressions[0].key=ssd`,
    `affinity.podAntiAffinity.${required}[0].topologyKey=rack`,
  ];
  const nodeAffinity = { [required]: { nodeSelectorTerms: [{ matchExpressions: [{ key: 'ssd' }] }] } };
  const pods = await podTemplates(...values, 'addedNodes=1');
  const rules = [{ topologyKey: 'kubernetes.io/hostname' }, { topologyKey: 'rack' }];
  for (const name of ['shop', 'shop-added'])
    expect(pods[name]).toMatchObject({
      spec: { affinity: { nodeAffinity, podAntiAffinity: { [required]: rules } } },
    });
  for (const name of ['shop-controller', 'shop-backup'])
    expect(pods[name]).toHaveProperty('spec.affinity', { nodeAffinity });
  const { shop } = await podTemplates(...values, 'shareMachines=true');
  expect(shop).toHaveProperty('spec.affinity.podAntiAffinity', { [required]: [{ topologyKey: 'rack' }] });
});

test.for([
  ['podLabels.app\\.kubernetes\\.io/name=db', 'its own value of app.kubernetes.io/name'],
  ['podLabels.kindred/added=yes', 'its own value of kindred/added'],
  ['podAnnotations.prometheus\\.io/port=http', 'its own value of prometheus.io/port'],
  ['zones={a,b,c},nodeSelector.topology\\.kubernetes\\.io/zone=a', 'nodeSelector contradicts zones'],
  [noCertificates, 'it would replace its certificates at every sync'],
  ['tls.clientSecret=', 'If running clients have none, set insecure=true'],
  ['tls.clientSecret=,insecure=true,config.tls.client_certificates=required', 'Set tls.clientSecret'],
  ['tls.clientSecret=shop-tls', 'only the nodes may hold their key'],
  ['config.tls.metrics=off', 'Set config.tls.metrics=required, or allow it with insecure=true'],
  ['extraEnv[0].name=KINDRED_TLS_PEERS,extraEnv[0].value=optional', 'tls.peers is optional'],
  ['config.tls.client_certificates=off', 'Set config.tls.client_certificates=optional'],
  ['config.insecure=true', 'set insecure instead'],
] as const)('the chart rejects %s', async ([values, message], context) => {
  needProgram('helm', context);
  await expect(render(values)).rejects.toThrow(message);
});

test('a security context changes or removes single defaults, and keeps the others', async (context) => {
  needProgram('helm', context);
  const pods = await podTemplates(
    'podSecurityContext.runAsUser=,podSecurityContext.fsGroup=null,podSecurityContext.runAsGroup=0',
    'securityContext.readOnlyRootFilesystem=false,securityContext.capabilities.add={IPC_LOCK}',
  );
  for (const pod of Object.values(pods)) {
    expect(pod).toHaveProperty('spec.securityContext', {
      runAsNonRoot: true,
      runAsGroup: 0,
      fsGroupChangePolicy: 'OnRootMismatch',
      seccompProfile: { type: 'RuntimeDefault' },
    });
    expect(pod).toHaveProperty('spec.containers.0.securityContext', {
      allowPrivilegeEscalation: false,
      readOnlyRootFilesystem: false,
      capabilities: { add: ['IPC_LOCK'], drop: ['ALL'] },
    });
  }
});

// The remaining tests need an API server, because the chart looks up what is deployed. Their pods never run.
const withPlane = { timeout: 600_000 };
const upgradeShop = 'helm upgrade shop deploy/helm --reuse-values';
let plane: ControlPlane | undefined;
afterAll(() => plane?.stop());

/** Returns a shell for a new namespace. */
async function namespace(name: string, context: TestContext): Promise<Shell> {
  for (const program of ['etcd', 'kube-apiserver', 'kube-controller-manager', 'kubectl', 'helm'])
    needProgram(program, context);
  if (plane === undefined) {
    plane = new ControlPlane();
    await plane.start();
  }
  await plane.call('POST', '/api/v1/namespaces', { metadata: { name } });
  return plane.shell(name);
}

function eventually(check: () => Promise<void>): Promise<void> {
  return vi.waitFor(check, { timeout: 120_000, interval: 200 });
}

/** Waits for the pods of the nodes, and reports them as ready and their claims as bound. */
async function pretendFormed(sh: Shell, count: number): Promise<void> {
  const pods = 'kubectl get pods -l app.kubernetes.io/name=kindred -o name';
  await eventually(async () => expect((await sh(pods)).match(/^pod/gm)).toHaveLength(count));
  await sh(`kubectl patch $(${pods}) --subresource=status -p '{"status":{"conditions":[{"type":"Ready","status":"True"}]}}'
    kubectl patch $(kubectl get pvc -o name) --subresource=status -p '{"status":{"phase":"Bound"}}'`);
}

test('a change to an immutable field fails before Helm has changed anything', withPlane, async (context) => {
  const sh = await namespace('immutable', context);
  await sh("helm install shop deploy/helm --set 'zones={a,b,c}'");
  for (const [values, advice] of [
    ['storage.size=40Gi', "Keep storage.size=20Gi, or follow 'Enlarge the volumes'"],
    ['storage.size=20G', "volumes can't shrink. Keep storage.size=20Gi."],
    ['storage.storageClass=fast', 'Keep storage.storageClass="".'],
    ['zones={A,b,c}', 'Keep the previous value of zones.'],
  ])
    await expect(sh(`${upgradeShop} --set '${values}'`), values).rejects.toThrow(advice);
  expect(JSON.parse(await sh('helm history shop --output json'))).toHaveLength(1);
  await sh(`${upgradeShop} --set storage.size=20480Mi`);
});

test(
  'the guide enlarges all volumes and keeps the pods, and the checks hold throughout',
  withPlane,
  async (context) => {
    const sh = await namespace('enlarged', context);
    const storageClass = { metadata: { name: 'elastic' }, provisioner: 'example.com/none' };
    await plane?.call('POST', '/apis/storage.k8s.io/v1/storageclasses', storageClass);
    await sh(`helm install shop deploy/helm --set 'zones={a,b,c},addedNodes=3,storage.storageClass=elastic'`);
    await pretendFormed(sh, 6);
    const column = async (kind: string, path: string): Promise<readonly string[]> =>
      (
        await sh(`kubectl get ${kind} -l app.kubernetes.io/name=kindred -o jsonpath='{.items[*]${path}}'`)
      ).split(' ');
    const pods = await column('pods', '.metadata.uid');
    const sets = await column('statefulsets', '.metadata.uid');
    const guide = readFileSync(join(root, 'docs/operating/kubernetes.md'), 'utf8');
    // Without a kubelet, the controller never becomes ready.
    const enlarge = /^### Enlarge the volumes\n.*?```sh\n(.*?)\nkubectl rollout status/ms.exec(
      guide,
    )?.[1] as string;

    await expect(sh(enlarge)).rejects.toThrow('must support resize');
    expect(await column('statefulsets', '.metadata.uid')).toEqual(sets);

    await sh(`kubectl patch storageclass elastic -p '{"allowVolumeExpansion":true}'`);
    for (const [values, advice] of [
      ['nodes=6', 'increase addedNodes instead'],
      ['nodes=4,addedNodes=4,zones={a,b,c,d}', 'increase addedNodes instead'],
      ['zones={A,b,c}', 'Keep the zone "a" of shop-a-0'],
      ['addedNodes=0', 'plan --remove shop-added-a-0'],
      ['zones={x,y,z}', 'To use other zones, copy the data'],
      ['storage.size=80GB', 'does not match pattern'],
      ['shards=2', 'Keep shards=1.'],
    ])
      await expect(sh(`${enlarge} --set '${values}'`), values).rejects.toThrow(advice);

    await sh(enlarge);
    const sizes = Array(6).fill('40Gi');
    expect(await column('pvc', '.spec.resources.requests.storage')).toEqual(sizes);
    expect(
      await column('statefulsets', '.spec.volumeClaimTemplates[0].spec.resources.requests.storage'),
    ).toEqual(sizes);
    await eventually(async () => {
      expect(await column('pods', '.metadata.ownerReferences[0].uid')).toEqual(
        await column('statefulsets', '.metadata.uid'),
      );
      // The controller restarts a pod whose revision differs.
      expect(await column('pods', '.metadata.labels.controller-revision-hash')).toEqual(
        await column('statefulsets', '.status.updateRevision'),
      );
    });
    expect(await column('pods', '.metadata.uid')).toEqual(pods);
  },
);

// --reuse-values also reuses the defaults, so a release can still have those of the first chart, which lack many values.
test.for([previousRelease, '0.2.0'] as const)(
  "an upgrade from the previous release's chart can reuse the default values of %s",
  withPlane,
  async (release, context) => {
    const sh = await namespace(`from-${release.replaceAll('.', '-')}`, context);
    const old = mkdtempSync(join(directory, 'release-'));
    await sh(
      `set -o pipefail; git archive ${releaseCommits[previousRelease]} deploy/helm | tar -x -C ${old}`,
    );
    await sh(`git show ${releaseCommits[release]}:deploy/helm/values.yaml >${old}/deploy/helm/values.yaml`);
    await sh(`helm install shop ${old}/deploy/helm`);
    await pretendFormed(sh, 3);
    await expect(sh(upgradeShop)).rejects.toThrow('To keep it open to every pod, set insecure=true');
    await expect(sh(`${upgradeShop} --set config.tls.client_certificates=required`)).rejects.toThrow(
      'from off to required',
    );
    await sh(`${upgradeShop} --set insecure=true`);
    const pod = JSON.parse(await sh('kubectl get statefulset shop -o jsonpath={.spec.template.spec}'));
    expect(pod).toMatchObject({
      affinity: { podAntiAffinity: {} },
      securityContext: { runAsUser: 10001, fsGroup: 10001 },
      containers: [{ securityContext: { readOnlyRootFilesystem: true } }],
    });
  },
);

test(
  'the chart generates its certificates once, and only an installation may found a cluster',
  withPlane,
  async (context) => {
    const sh = await namespace('generated', context);
    const certificates = async (): Promise<Readonly<Record<string, Readonly<Record<string, string>>>>> => {
      const { items } = JSON.parse(await sh('kubectl get secrets -l app.kubernetes.io/name=kindred -o json'));
      return Object.fromEntries(
        items.map(({ metadata, data }: Manifest & { data: object }) => [metadata.name, data]),
      );
    };
    const settings = async (): Promise<unknown> =>
      JSON.parse(await sh("kubectl get deployment shop-controller -o jsonpath='{..env[0].value}'"));
    expect(await sh('helm install shop deploy/helm')).toContain(
      'kubectl --namespace generated exec deployment/shop-controller -- kindred put',
    );
    expect(await settings()).toMatchObject({ isInstall: true });
    const first = await certificates();
    expect(Object.keys(first)).toHaveLength(5);

    expect(await sh('helm upgrade shop deploy/helm')).toContain(
      'cluster init -e shop-0.shop-peers.generated.svc:7400',
    );
    expect(await settings()).toMatchObject({ isInstall: false });
    await expect(sh(`${upgradeShop} --set insecure=true`)).rejects.toThrow('from required to off');
    await sh('helm uninstall shop; helm install shop deploy/helm');
    expect(await certificates()).toEqual(first);

    await sh(`kubectl delete secret shop-client-tls; ${upgradeShop}`);
    const renewed = (await certificates())['shop-client-tls'];
    expect(renewed?.['tls.key']).not.toBe(first['shop-client-tls']?.['tls.key']);
    expect(renewed?.['ca.crt']).toBe(first['shop-ca-tls']?.['tls.crt']);
    await expect(sh(`kubectl delete secret shop-client-tls shop-ca-tls; ${upgradeShop}`)).rejects.toThrow(
      'Restore one of them',
    );
  },
);

test(
  'the budget allows no eviction until it has a limit, which an upgrade keeps',
  withPlane,
  async (context) => {
    const sh = await namespace('budget', context);
    const status = (): Promise<string> =>
      sh("kubectl get pdb shop -o jsonpath='{.status.currentHealthy} {.status.disruptionsAllowed}'");
    await sh('helm install shop deploy/helm');
    await pretendFormed(sh, 3);
    await eventually(async () => expect(await status()).toBe('3 0'));
    await sh(`kubectl patch pdb shop -p '{"spec":{"maxUnavailable":2}}'; ${upgradeShop}`);
    await eventually(async () => expect(await status()).toBe('3 2'));
  },
);
