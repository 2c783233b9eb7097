/** The guided experiments. Their progress is derived from the timeline, so a step ends only when the cluster really does it. */

import type {
  Action,
  PlaygroundState,
  TimelineEvent,
} from '../../../../src/dev/playground/playground-state.ts';
import type { Bucket } from '../../gen/kindred/v1/bucket_pb.ts';
import { ConsistencyLevel } from '../../gen/kindred/v1/types_pb.ts';

interface Prompt {
  readonly text: string;
  readonly button: string;
  readonly action: Action;
}

/** Something that a step depends on, and that the user can undo. If it isn't met, the page offers to restore it. */
interface Need extends Prompt {
  isMet(state: PlaygroundState): boolean;
}

interface Step extends Prompt {
  readonly needs?: readonly Need[];
  /** The report that ends the step, and what to show until it arrives. */
  readonly until?: {
    readonly kind: TimelineEvent['kind'];
    readonly text: string;
    readonly needs?: readonly Need[];
  };
}

const strictLevels: readonly ConsistencyLevel[] = [ConsistencyLevel.THREE, ConsistencyLevel.ALL];

function uncuttable({ nodes }: PlaygroundState): string | undefined {
  const external = nodes.find(({ isExternal }) => isExternal)?.id;
  return (
    external &&
    `${external} was started by hand, so the Playground can't cut its links. Remove it on the Cluster page first.`
  );
}

const loadIsOn: Need = {
  isMet: ({ load }) => load.rate > 0,
  text: 'The load is off, so no node misses any writes.',
  button: 'Start the load',
  action: { kind: 'load', rate: 50 },
};

const networkIsWhole: Need = {
  isMet: ({ sides }) => sides.length === 1,
  text: 'The network is cut, so the nodes cannot exchange their writes.',
  button: 'Heal the network',
  action: { kind: 'heal' },
};

function isIsolated(name: string): Need {
  return {
    isMet: ({ sides }) => sides.length > 1,
    text: 'The network is whole again, but this step needs two sides.',
    button: `Isolate ${name} again`,
    action: { kind: 'cut', nodes: [name] },
  };
}

function processIs(state: 'running' | 'down', node: string): Need {
  const isDown = state === 'down';
  return {
    isMet: ({ nodes }) => nodes.some(({ id, process }) => id === node && (process === 'stopped') === isDown),
    text: isDown
      ? `${node} is running again, so it misses no writes.`
      : `${node} is down, so it cannot catch up.`,
    button: isDown ? `Crash ${node} again` : `Bring ${node} back`,
    action: { kind: isDown ? 'kill' : 'start', node },
  };
}

export interface Experiment {
  readonly name: string;
  readonly title: string;
  /** Default: 3. */
  readonly nodesMin?: number;
  /** Returns why the experiment can't work on this cluster, and what to change. */
  obstacle?(bucket: Bucket, state: PlaygroundState): string | undefined;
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
    obstacle: (_, state) => uncuttable(state),
    steps: [
      {
        text: 'Each region has its own replicas of every key. Cut the link, and watch the lag start to grow.',
        button: `Isolate ${region}`,
        action: { kind: 'cut', nodes: [region] },
        until: { kind: 'failed', text: 'Waiting for the failure detectors', needs: [isIsolated(region)] },
      },
      {
        text: 'At LOCAL_QUORUM, both sides keep accepting writes. Add pears to a cart in one region, and plums in another.',
        button: 'Write on both sides',
        action: { kind: 'conflict' },
        needs: [isIsolated(region)],
      },
      {
        text: 'The lag keeps growing, because no region can prove what it has missed. Heal the link, and watch the lag fall.',
        button: 'Reconnect the regions',
        action: { kind: 'heal' },
        needs: [isIsolated(region)],
        until: { kind: 'caught-up', text: 'Waiting for the lag to fall', needs: [networkIsWhole] },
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
      obstacle: ({ replication, defaultRead, defaultWrite }) =>
        replication < 3 || [defaultRead, defaultWrite].some((level) => strictLevels.includes(level))
          ? 'This experiment needs a default bucket with at least three replicas and quorum levels. Change the bucket on the Cluster page.'
          : undefined,
      steps: [
        startLoad,
        {
          text: 'Each key has three replicas, and a quorum needs only two. Crash one node and watch the load.',
          button: `Crash ${node}`,
          action: { kind: 'kill', node },
          until: {
            kind: 'hints',
            text: 'Waiting for the other nodes to store hints',
            needs: [loadIsOn, processIs('down', node)],
          },
        },
        {
          text: `Requests that were in flight during the crash may have failed, but new ones succeed. The other nodes keep each write that ${node} misses as a hint.`,
          button: `Bring ${node} back`,
          action: { kind: 'start', node },
          until: {
            kind: 'handoff',
            text: 'Waiting for hinted handoff',
            needs: [processIs('running', node), networkIsWhole],
          },
        },
      ],
      conclusion: `${node} is receiving the writes that it missed. No operator had to repair anything.`,
    },
    {
      name: 'siblings',
      title: 'Split the cluster and create siblings',
      obstacle: ({ replication }, state) =>
        replication < 2
          ? 'This experiment needs a default bucket with at least two replicas. Change the bucket on the Cluster page.'
          : uncuttable(state),
      steps: [
        {
          text: 'In a network partition, all nodes keep running, but each side believes that the other has failed.',
          button: `Isolate ${node}`,
          action: { kind: 'cut', nodes: [node] },
          until: { kind: 'failed', text: 'Waiting for the failure detectors', needs: [isIsolated(node)] },
        },
        {
          text: 'At consistency level ONE, both sides accept writes. Add pears to a cart on one side, and plums on the other.',
          button: 'Write on both sides',
          action: { kind: 'conflict' },
          needs: [isIsolated(node)],
        },
        {
          text: 'Each side has a version that the other has never seen. Let them find out.',
          button: 'Reconnect the sides',
          action: { kind: 'heal' },
          needs: [isIsolated(node)],
          until: {
            kind: 'siblings',
            text: 'Waiting for a read to find both versions',
            needs: [networkIsWhole, processIs('running', node)],
          },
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
          until: { kind: 'rebalanced', text: 'Waiting for the partitions to move', needs: [networkIsWhole] },
        },
      ],
      conclusion: 'The new node holds its share of the keys. Only that share had to move.',
    },
  ];
}

export interface Progress {
  /** The index of the current step, or the number of steps when the experiment is over. */
  readonly step: number;
  /** What the user must do next. It is undefined while the step waits for its report, and at the end. */
  readonly prompt?: Prompt | undefined;
  /** Why the last attempt at this step failed. */
  readonly failure?: string | undefined;
  /** The latest key that a completed step reported. */
  readonly key?: string | undefined;
}

/** Considers only the events after `afterId`. */
export function progressOf({ steps }: Experiment, state: PlaygroundState, afterId: number): Progress {
  const unmet = (needs: readonly Need[] = []): Need | undefined => needs.find(({ isMet }) => !isMet(state));
  let lastId = afterId;
  let key: string | undefined;
  let failure: string | undefined;
  for (let step = 0; step < steps.length; ) {
    const current = steps[step] as Step;
    const { action, until } = current;
    const node = 'node' in action ? action.node : undefined;
    const next = (...kinds: TimelineEvent['kind'][]): TimelineEvent | undefined =>
      state.events.find(
        (event) =>
          event.id > lastId && kinds.includes(event.kind) && (node === undefined || event.node === node),
      );
    const done = next(action.kind);
    if (done === undefined) return { step, prompt: unmet(current.needs) ?? current, failure };
    lastId = done.id;
    const report = until === undefined ? done : next(until.kind, 'error');
    if (report === undefined) return { step, prompt: unmet(until?.needs) };
    failure = report.kind === 'error' ? report.text : undefined;
    if (failure !== undefined) continue;
    key = report.key ?? key;
    step++;
  }
  return { step: steps.length, key };
}
