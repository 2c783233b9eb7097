/** Derives what the diagram shows from the state of the cluster. */

import type { PlaygroundState } from '../../../../src/dev/playground/playground-state.ts';

type Cluster = Pick<PlaygroundState, 'nodes' | 'sides'>;

export type LinkState = 'up' | 'suspect' | 'failed' | 'cut';

export interface NodeStatus {
  readonly label: string;
  readonly tone: 'neutral' | 'accent' | 'success' | 'warning' | 'danger';
}

/** Returns the nodes that currently see `id` in the given state, except for those in a region that is cut off from it. */
export function reportersOf({ nodes }: Cluster, id: string, state: 'suspect' | 'failed'): string[] {
  const own = nodes.find((node) => node.id === id)?.region;
  return nodes
    .filter(({ region, cutFrom }) => region === own || !cutFrom.includes(id))
    .filter(({ peers }) => peers.some((peer) => peer.id === id && peer.state === state))
    .map((node) => node.id);
}

/** A link shows the worse of its two nodes' opinions of each other. */
export function linkState(cluster: Cluster, one: string, other: string): LinkState {
  if (cluster.nodes.some(({ id, cutFrom }) => id === one && cutFrom.includes(other))) return 'cut';
  const opinion = (from: string, to: string): string | undefined =>
    cluster.nodes.find(({ id }) => id === from)?.peers.find(({ id }) => id === to)?.state;
  const opinions = [opinion(one, other), opinion(other, one)];
  if (opinions.includes('failed')) return 'failed';
  if (opinions.includes('suspect')) return 'suspect';
  return opinions.includes('up') ? 'up' : 'failed';
}

/** The link between two regions is as good as the best link between their nodes. */
export function regionLinkState(cluster: Cluster, one: string, other: string): LinkState {
  const idsIn = (name: string): string[] =>
    cluster.nodes.filter(({ region }) => region === name).map(({ id }) => id);
  const states = idsIn(one).flatMap((from) => idsIn(other).map((to) => linkState(cluster, from, to)));
  return (['up', 'suspect', 'failed'] as const).find((state) => states.includes(state)) ?? 'cut';
}

/** A cut between regions doesn't single out any node, because both sides keep serving. */
function isCutOff({ nodes, sides }: Cluster, id: string): boolean {
  const region = nodes.find((node) => node.id === id)?.region;
  const isNear = (other: string): boolean =>
    nodes.some((node) => node.id === other && node.region === region);
  return sides.find((side) => side.some(isNear))?.includes(id) === false;
}

export function statusOf(cluster: Cluster, id: string): NodeStatus {
  const node = cluster.nodes.find((one) => one.id === id);
  switch (node?.process) {
    case 'ready':
      if (node.isExternal) return { label: 'Running', tone: 'success' };
      if (isCutOff(cluster, id)) return { label: 'Cut off', tone: 'warning' };
      return node.hasSlowDisk
        ? { label: 'Slow disk', tone: 'warning' }
        : { label: 'Running', tone: 'success' };
    case 'starting':
      return { label: 'Starting', tone: 'accent' };
    case 'paused':
      return { label: 'Paused', tone: 'warning' };
    case 'stopping':
      return { label: 'Stopping', tone: 'neutral' };
    default:
      return { label: 'Down', tone: 'danger' };
  }
}

/** Returns a node's position on an ellipse, in percent of the diagram's width and height. */
export function positionOf(index: number, count: number): { readonly x: number; readonly y: number } {
  if (count === 1) return { x: 50, y: 50 };
  // With an odd count, the first node is at the top. With an even count, the first two nodes are level.
  const angleOf = (at: number): number => (2 * Math.PI * (at - (count % 2 === 0 ? 0.5 : 0))) / count;
  const angles = Array.from({ length: count }, (_, at) => angleOf(at));
  const scale = (values: readonly number[], from: number, to: number): number => {
    const [least, most] = [Math.min(...values), Math.max(...values)];
    const fraction = most - least < 0.01 ? 0.5 : ((values[index] ?? 0) - least) / (most - least);
    return from + fraction * (to - from);
  };
  return {
    x: scale(angles.map(Math.sin), 20, 80),
    y: scale(
      angles.map((angle) => -Math.cos(angle)),
      25,
      75,
    ),
  };
}
