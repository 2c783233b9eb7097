/**
 * The controller of one Helm release. It founds the cluster, restarts outdated pods one at a time, publishes the cluster's members,
 * sets the disruption budget, and deletes the volumes of removed nodes. ADR 28 explains why StatefulSets can't do this alone.
 */

import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { callApi, type Pod, type StatefulSet } from './kubernetes.ts';
import { type MetricsAddress, readObjection, readPeerView } from './peer-view.ts';
import { type PeerView, type PodState, plan, planFounding, type Step } from './plan.ts';

/** Written by templates/controller.yaml. */
interface Settings {
  readonly release: string;
  readonly namespace: string;
  /** Identifies the values of this revision. Helm has finished its work when all of `sets` carry this checksum. */
  readonly checksum: string;
  readonly sets: readonly string[];
  /** Pods whose volume claims the controller may delete. */
  readonly resettable: readonly string[];
  readonly initialPods: readonly string[];
  readonly isInstall: boolean;
  readonly minReadySeconds: number;
  readonly tlsDirectory?: string;
  /** The readiness probe checks for this file, so that `helm upgrade --wait` waits for the rollout. */
  readonly doneFile: string;
}

const settings = JSON.parse(process.env['SETTINGS'] as string) as Settings;
const { release, namespace, initialPods } = settings;
const core = `/api/v1/namespaces/${namespace}`;
const published = `${core}/configmaps/${release}-members`;
const budget = `/apis/policy/v1/namespaces/${namespace}/poddisruptionbudgets/${release}`;
const selector = `labelSelector=${encodeURIComponent(`app.kubernetes.io/name=kindred,app.kubernetes.io/instance=${release}`)}`;
const busyPollMs = 1_000;
const idlePollMs = 5_000;
/** Every node knows all members, so a few views are enough in a large cluster. */
const viewsMax = 5;

/** When this process first saw each pod ready. Timestamps in the pod status come from the clocks of other machines. */
let readySinceMs: ReadonlyMap<string, number> = new Map();
/** The pods that failed the strict readiness check in the latest pass. */
let objecting: readonly string[] = [];
/** The messages from the previous and the current pass, so that a lasting condition is logged only once. */
let logged = { previous: new Set<string>(), current: new Set<string>() };

function log(message: string): void {
  logged.current.add(message);
  if (!logged.previous.has(message)) process.stdout.write(`${message}\n`);
}

/** Identifies an uninterrupted period of readiness. Undefined if the pod isn't ready. */
function readyPeriod({ metadata, status }: Pod): string | undefined {
  const ready = status.conditions?.find(({ type }) => type === 'Ready');
  if (ready?.status !== 'True' || metadata.deletionTimestamp !== undefined) return undefined;
  return `${metadata.uid} ${ready.lastTransitionTime}`;
}

function stateOf(name: string, pod: Pod | undefined, set: StatefulSet): PodState {
  if (pod === undefined || pod.metadata.deletionTimestamp !== undefined)
    return {
      name,
      phase: 'absent',
      hasStarted: false,
      isStable: false,
      isOutdated: false,
      hasRemovedData: false,
    };
  const container = pod.status.containerStatuses?.find((status) => status.name === 'kindred');
  const exit = container?.state.terminated ?? container?.lastState?.terminated;
  const sinceMs = readySinceMs.get(readyPeriod(pod) ?? '');
  const unreadyPhase = container?.state.running === undefined ? 'stopped' : 'unready';
  return {
    name,
    phase: sinceMs === undefined ? unreadyPhase : 'ready',
    hasStarted: container?.started === true,
    isStable: sinceMs !== undefined && performance.now() - sinceMs >= settings.minReadySeconds * 1000,
    isOutdated: pod.metadata.labels?.['controller-revision-hash'] !== set.status.updateRevision,
    // Exit code 3 also reports a failed disk, whose data must stay.
    hasRemovedData:
      exit?.exitCode === 3 && new RegExp(`${name}(-\\d+)? was removed from`).test(exit.message ?? ''),
  };
}

const hostOf = (pod: string): string => `${pod}.${release}-peers.${namespace}.svc`;

function addressOf({ metadata: { name, annotations }, status }: Pod): MetricsAddress {
  const { tlsDirectory: directory } = settings;
  return {
    host: status.podIP as string,
    port: Number(annotations?.['prometheus.io/port']),
    tls: directory ? { directory, servername: hostOf(name) } : undefined,
  };
}

async function readViews(ready: readonly Pod[]): Promise<readonly PeerView[]> {
  const views = ready
    .slice(0, viewsMax)
    .map((pod) =>
      readPeerView(addressOf(pod)).catch((error: Error) =>
        log(`cannot read the metrics of ${pod.metadata.name}: ${error.message}`),
      ),
    );
  return (await Promise.all(views)).filter((view) => view !== undefined);
}

/** Asks every pod, because only a node itself knows the state of its store. A pod that doesn't respond keeps its last answer. */
async function readObjecting(ready: readonly Pod[]): Promise<readonly string[]> {
  const names = ready.map(async (pod) => {
    const { name } = pod.metadata;
    try {
      const objection = await readObjection(addressOf(pod));
      if (objection === undefined) return [];
      log(`${name} needs the other nodes: ${objection}. If this rollout fixes that, delete the pod ${name}`);
      return [name];
    } catch (error) {
      log(`cannot check the readiness of ${name}: ${(error as Error).message}`);
      return objecting.includes(name) ? [name] : [];
    }
  });
  return (await Promise.all(names)).flat();
}

/** Patches an object only if one of the fields in its `section` differs. */
async function update(
  path: string,
  section: string,
  fields: Readonly<Record<string, unknown>>,
): Promise<void> {
  const current = await callApi<Record<string, Record<string, unknown> | undefined>>('GET', path);
  if (Object.entries(fields).every(([name, value]) => current[section]?.[name] === value)) return;
  await callApi('PATCH', path, { [section]: fields });
}

/** Fails if the pod has changed since the controller made its decision. */
async function deletePod({ metadata: { name, uid, resourceVersion } }: Pod): Promise<void> {
  await callApi('DELETE', `${core}/pods/${name}`, { preconditions: { uid, resourceVersion } });
}

async function execute(step: Step, podOf: ReadonlyMap<string, Pod>): Promise<void> {
  switch (step.kind) {
    case 'done':
      log('all pods are up to date, and all members are ready');
      return writeFileSync(settings.doneFile, '');
    case 'wait':
      return log(`waiting for ${step.pods.join(', ')} to be ready and reachable`);
    case 'delete':
      log(`restarting ${step.pod}, which is not serving`);
      return await deletePod(podOf.get(step.pod) as Pod);
    case 'evict':
      log(`restarting ${step.pod}`);
      return await callApi('POST', `${core}/pods/${step.pod}/eviction`, {
        apiVersion: 'policy/v1',
        kind: 'Eviction',
        metadata: { name: step.pod },
        deleteOptions: { preconditions: { uid: podOf.get(step.pod)?.metadata.uid } },
      });
  }
}

/** Founds the cluster of a new release, and records that the release has one. */
async function ensureFounded(states: readonly PodState[]): Promise<void> {
  const { data = {} } = await callApi<{ data?: Record<string, string> }>('GET', published);
  const wasFounded = 'founded' in data || 'members' in data;
  const step = planFounding(states, { wasFounded, isInstall: settings.isInstall, initialPods });
  const init = ['cluster', 'init', '-e', `${hostOf(initialPods[0] as string)}:7400`];
  if (step.kind === 'wait') log(`waiting for ${step.pods.join(', ')} to start, to found the cluster`);
  if (step.kind === 'ask')
    log(
      `no pod is ready, and an upgrade never founds a cluster. If this release never had data, run: kubectl --namespace ${namespace} exec deployment/${release}-controller -- kindred ${init.join(' ')}`,
    );
  if (step.kind === 'wait' || step.kind === 'ask') return;
  if (step.kind === 'found') {
    log('founding the cluster');
    await promisify(execFile)('kindred', [...init, '--timeout', '15s']);
  }
  if (!('founded' in data)) await callApi('PATCH', published, { data: { founded: 'true' } });
}

/** Runs one reconciliation pass. Returns true if nothing is in progress. */
async function reconcile(): Promise<boolean> {
  const list = async <Item>(path: string): Promise<readonly Item[]> =>
    (await callApi<{ items: Item[] }>('GET', `${path}?${selector}`)).items;
  const sets = await list<StatefulSet>(`/apis/apps/v1/namespaces/${namespace}/statefulsets`);
  const pods = await list<Pod>(`${core}/pods`);
  const periods = pods.flatMap((pod) => readyPeriod(pod) ?? []);
  readySinceMs = new Map(periods.map((period) => [period, readySinceMs.get(period) ?? performance.now()]));
  const podOf = new Map(pods.map((pod) => [pod.metadata.name, pod]));
  const states = sets.flatMap((set) =>
    Array.from({ length: set.spec.replicas }, (_, ordinal) => `${set.metadata.name}-${ordinal}`).map((name) =>
      stateOf(name, podOf.get(name), set),
    ),
  );
  const ready = pods.filter((pod) => readyPeriod(pod) !== undefined);
  const views = await readViews(ready);
  objecting = await readObjecting(ready);
  const { members, removed, retired, step } = plan(states, views, { objecting, initialPods });

  await update(budget, 'spec', { maxUnavailable: 1 + retired.length });
  if (views.length > 0) {
    const data = { members: members.join(' '), count: String(members.length) };
    await update(published, 'data', data);
  }

  const isCurrent = ({ metadata, status }: StatefulSet): boolean =>
    metadata.annotations?.['kindred/checksum'] === settings.checksum &&
    status.observedGeneration === metadata.generation;
  const pending = settings.sets.filter(
    (name) => !sets.some((set) => set.metadata.name === name && isCurrent(set)),
  );
  if (pending.length > 0) {
    log(`waiting for Helm to update the StatefulSets ${pending.join(', ')}`);
    return false;
  }

  for (const { name } of states)
    if (!members.includes(name) && !retired.includes(name))
      log(`drains wait for ${name}, which is not a member. Add it, or lower addedNodes`);
  const reset = removed.find((name) => settings.resettable.includes(name));
  if (reset === undefined) await execute(step, podOf);
  else {
    log(`deleting the volume claim of ${reset}, which the cluster has removed`);
    // Kubernetes keeps the claim until the pod is gone. The StatefulSet then creates both again.
    await callApi('DELETE', `${core}/persistentvolumeclaims/data-${reset}`);
    await deletePod(podOf.get(reset) as Pod);
  }
  // This comes last, so that a founding that keeps failing can't hold up a rollout that would fix it.
  await ensureFounded(states);
  return step.kind === 'done' && members.length + retired.length === states.length;
}

// As process 1 of its container, Node would otherwise ignore the signal.
process.on('SIGTERM', () => process.exit(0));
for (;;) {
  logged = { previous: logged.current, current: new Set() };
  const isIdle = await reconcile().catch((error: Error) => log(`${error.message}; retrying`));
  await sleep(isIdle ? idlePollMs : busyPollMs);
}
