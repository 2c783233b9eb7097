/** The guided experiments. Their progress is derived from the timeline, so a step ends only when the cluster really does it. */

import type { Action, TimelineEvent } from '../../../../src/dev/playground/playground-state.ts';

export interface Step {
  readonly text: string;
  readonly button: string;
  readonly action: Action;
  /** The report that ends the step, and what to show until it arrives. */
  readonly until?: { readonly kind: TimelineEvent['kind']; readonly text: string };
}

export interface Experiment {
  readonly name: string;
  readonly title: string;
  /** Default: 3. */
  readonly nodesMin?: number;
  readonly steps: readonly Step[];
  readonly conclusion: string;
}

const startLoad: Step = {
  text: 'Send some requests first, so that you can see whether any of them fail.',
  button: 'Start the load',
  action: { kind: 'load', rate: 50 },
};

function regionExperiment(region: string): Experiment {
  return {
    name: 'regions',
    title: 'Cut off a region and watch the lag',
    nodesMin: 2,
    steps: [
      {
        text: 'Each region has its own replicas of every key. Cut the link, and watch the lag start to grow.',
        button: `Isolate ${region}`,
        action: { kind: 'cut', nodes: [region] },
        until: { kind: 'failed', text: 'Waiting for the failure detectors' },
      },
      {
        text: 'At LOCAL_QUORUM, both sides keep accepting writes. Add pears to a cart in one region, and plums in another.',
        button: 'Write on both sides',
        action: { kind: 'conflict' },
      },
      {
        text: 'The lag keeps growing, because no region can prove what it has missed. Heal the link, and watch the lag fall.',
        button: 'Reconnect the regions',
        action: { kind: 'heal' },
        until: { kind: 'caught-up', text: 'Waiting for the lag to fall' },
      },
    ],
    conclusion: 'The regions have caught up. Neither write was lost: the cart has both as siblings.',
  };
}

/** `node` is the node that the experiments disturb. `region` is undefined unless the cluster has several regions. */
export function experimentsOn(node: string, region?: string): readonly Experiment[] {
  return [
    ...(region === undefined ? [] : [regionExperiment(region)]),
    {
      name: 'handoff',
      title: 'Kill a node and watch hinted handoff',
      steps: [
        startLoad,
        {
          text: 'Each key has three replicas, and a quorum needs only two. Crash one node and watch the load.',
          button: `Crash ${node}`,
          action: { kind: 'kill', node },
          until: { kind: 'hints', text: 'Waiting for the other nodes to store hints' },
        },
        {
          text: `Requests that were in flight during the crash may have failed, but new ones succeed. The other nodes keep each write that ${node} misses as a hint.`,
          button: `Bring ${node} back`,
          action: { kind: 'start', node },
          until: { kind: 'handoff', text: 'Waiting for hinted handoff' },
        },
      ],
      conclusion: `${node} is receiving the writes that it missed. No operator had to repair anything.`,
    },
    {
      name: 'siblings',
      title: 'Split the cluster and create siblings',
      steps: [
        {
          text: 'In a network partition, all nodes keep running, but each side believes that the other has failed.',
          button: `Isolate ${node}`,
          action: { kind: 'cut', nodes: [node] },
          until: { kind: 'failed', text: 'Waiting for the failure detectors' },
        },
        {
          text: 'At consistency level ONE, both sides accept writes. Add pears to a cart on one side, and plums on the other.',
          button: 'Write on both sides',
          action: { kind: 'conflict' },
        },
        {
          text: 'Each side has a version that the other has never seen. Let them find out.',
          button: 'Reconnect the sides',
          action: { kind: 'heal' },
          until: { kind: 'siblings', text: 'Waiting for a read to find both versions' },
        },
      ],
      conclusion: 'The vector clocks show that the writes were concurrent, so Kindred kept both.',
    },
    {
      name: 'growth',
      title: 'Add a node',
      steps: [
        startLoad,
        {
          text: 'A new node takes a share of the partitions from each member, while the cluster keeps serving requests.',
          button: 'Grow the cluster',
          action: { kind: 'add' },
          until: { kind: 'rebalanced', text: 'Waiting for the partitions to move' },
        },
      ],
      conclusion: 'The new node holds its share of the keys. Only that share had to move.',
    },
  ];
}

export interface Progress {
  /** The index of the current step, or the number of steps when the experiment is over. */
  readonly step: number;
  /** True if the step's action is done, and its report hasn't arrived. */
  readonly isWaiting: boolean;
  /** The latest key that a completed step reported. */
  readonly key?: string | undefined;
}

/** Considers only the events after `afterId`. */
export function progressOf(
  { steps }: Experiment,
  events: readonly TimelineEvent[],
  afterId: number,
): Progress {
  let lastId = afterId;
  let key: string | undefined;
  for (const [step, { action, until }] of steps.entries()) {
    const node = 'node' in action ? action.node : undefined;
    const next = (kind: TimelineEvent['kind']): TimelineEvent | undefined =>
      events.find(
        (event) => event.id > lastId && event.kind === kind && (node === undefined || event.node === node),
      );
    const done = next(action.kind);
    if (done === undefined) return { step, isWaiting: false };
    lastId = done.id;
    const report = until === undefined ? done : next(until.kind);
    if (report === undefined) return { step, isWaiting: true };
    key = report.key ?? key;
  }
  return { step: steps.length, isWaiting: false, key };
}
