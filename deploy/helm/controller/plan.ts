/** Decides what the controller does next. This file performs no I/O. */

/** A pod that one of the release's StatefulSets has or should have. Its name is also the ID of its node. */
export interface PodState {
  readonly name: string;
  /** `absent`: the pod is terminating or doesn't exist. `stopped`: the pod exists, but its container isn't running. */
  readonly phase: 'absent' | 'stopped' | 'unready' | 'ready';
  /** Whether the node responds to health checks. */
  readonly hasStarted?: boolean;
  /** Whether the pod has been ready for at least `minReadySeconds`. */
  readonly isStable: boolean;
  /** Whether the pod was created from an earlier template of its StatefulSet. */
  readonly isOutdated: boolean;
  /** Whether the node exited because its own data directory records that the cluster removed it. */
  readonly hasRemovedData: boolean;
}

/** One node's view of the other members: for each ID, whether that member is up. */
export type PeerView = ReadonlyMap<string, boolean>;

/** The next step of a rollout. */
export type Step =
  | { readonly kind: 'done' }
  | { readonly kind: 'wait'; readonly pods: readonly string[] }
  /** Restart a ready pod through the Eviction API, which also enforces the disruption budget. */
  | { readonly kind: 'evict'; readonly pod: string }
  /** Restart a pod that isn't ready, or any pod while one that isn't a member uses up the disruption budget. */
  | { readonly kind: 'delete'; readonly pod: string };

export interface Plan {
  /** The members of the cluster, sorted. If no node reported its view, every pod counts as a member. */
  readonly members: readonly string[];
  /** Pods whose volumes hold only the data of a removed node. */
  readonly removed: readonly string[];
  /** The pods of initial nodes that the cluster has removed. They run without `--join`, so they can never become members again. */
  readonly retired: readonly string[];
  readonly step: Step;
}

export interface PlanOptions {
  /** The ready pods that fail `/readyz?strict`, for example because their store is still rebuilding. */
  readonly objecting?: readonly string[];
  readonly initialPods?: readonly string[];
}

export type FoundingStep =
  | { readonly kind: 'founded' }
  | { readonly kind: 'found' }
  | { readonly kind: 'wait'; readonly pods: readonly string[] }
  /** Only the operator knows whether the release ever had data. */
  | { readonly kind: 'ask' };

export interface FoundingOptions {
  /** Whether a controller of this release has ever seen a cluster. */
  readonly wasFounded: boolean;
  /** Not enough on its own, because it is also true after a rollback to the first revision, and always with Argo CD. */
  readonly isInstall: boolean;
  readonly initialPods: readonly string[];
}

/** Decides whether to run `kindred cluster init`. */
export function planFounding(
  pods: readonly PodState[],
  { wasFounded, isInstall, initialPods }: FoundingOptions,
): FoundingStep {
  if (wasFounded || pods.some(({ phase }) => phase === 'ready')) return { kind: 'founded' };
  if (!isInstall) return { kind: 'ask' };
  // Every member must confirm that it is empty, because its volume may have outlived an earlier installation.
  const late = initialPods.filter((id) => !pods.some(({ name, hasStarted }) => name === id && hasStarted));
  return late.length === 0 ? { kind: 'found' } : { kind: 'wait', pods: late };
}

/** Plans one step, so that the controller never stops a member while another member is down or needs it. */
export function plan(
  pods: readonly PodState[],
  views: readonly PeerView[],
  { objecting = [], initialPods = [] }: PlanOptions = {},
): Plan {
  const named = [
    ...pods.filter(({ phase }) => views.length === 0 || phase === 'ready').map(({ name }) => name),
    ...views.flatMap((view) => [...view.keys()]),
  ];
  const members = new Set(named.sort());
  const removed = pods.filter(
    ({ name, phase, hasRemovedData }) => hasRemovedData && phase === 'stopped' && !members.has(name),
  );
  const outsiders = pods.map(({ name }) => name).filter((name) => !members.has(name));
  const retired = outsiders.filter((name) => initialPods.includes(name));
  // The budget counts any other outsider as down, so it rejects every eviction, including those of a concurrent drain.
  const isBudgetUsed = outsiders.length > retired.length;
  const step = nextStep(pods, members, views, objecting);
  return {
    members: [...members],
    removed: removed.map(({ name }) => name),
    retired,
    step: step.kind === 'evict' && isBudgetUsed ? { kind: 'delete', pod: step.pod } : step,
  };
}

function nextStep(
  pods: readonly PodState[],
  members: ReadonlySet<string>,
  views: readonly PeerView[],
  objecting: readonly string[],
): Step {
  const outdated = pods.filter(({ isOutdated, phase }) => isOutdated && phase !== 'absent');
  // Restarting these pods takes no replica down.
  const idle = outdated.find(({ name, phase }) => phase === 'stopped' || !members.has(name));
  if (idle !== undefined) return { kind: 'delete', pod: idle.name };

  // Kubernetes takes almost a minute to notice a lost machine, so also check the nodes' own views.
  const isUp = (member: string): boolean => views.every((view) => view.get(member) !== false);
  const podOf = new Map(pods.map((pod) => [pod.name, pod]));
  if (outdated.length === 0) {
    const down = [...members].filter(
      (id) => !isUp(id) || (podOf.get(id)?.phase ?? 'ready') !== 'ready' || objecting.includes(id),
    );
    return down.length === 0 ? { kind: 'done' } : { kind: 'wait', pods: down };
  }

  const unstable = [...members].filter((id) => !isUp(id) || podOf.get(id)?.isStable === false);
  // A member that is down may be the cause of the objections, and restarting it takes nothing away.
  const isServing = (id: string): boolean => isUp(id) && podOf.get(id)?.phase === 'ready';
  if (unstable.every(isServing)) unstable.push(...objecting.filter((id) => !unstable.includes(id)));
  const next = outdated.findLast(({ name }) => unstable.every((id) => id === name));
  if (next === undefined) return { kind: 'wait', pods: unstable };
  return { kind: next.phase === 'ready' ? 'evict' : 'delete', pod: next.name };
}
