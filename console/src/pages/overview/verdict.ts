/** Sums up the health of the cluster in one sentence. */

import { ChangeStep } from '../../gen/kindred/v1/cluster_pb.ts';
import { NodeState } from '../../gen/kindred/v1/topology_pb.ts';
import { listText, percentText, plural } from '../../text/format.ts';
import { hasShards, type MachineNode, shortNames } from '../../text/machines.ts';
import { byRegion } from '../../text/regions.ts';
import { type PlacedBucket, type Shortage, shortagesOf } from './shortages.ts';

export interface Observations {
  readonly nodes: readonly { readonly id: string; readonly state: NodeState; readonly datacenter?: string }[];
  /** Needed only if the cluster has shards. */
  readonly machines?: readonly MachineNode[];
  /** Undefined while any placement table is unknown. */
  readonly buckets: readonly PlacedBucket[] | undefined;
  readonly alarms: number;
  /** The nodes without a health report, whose alarms are unknown. */
  readonly unreported: readonly string[];
  readonly step: ChangeStep;
}

export interface Verdict {
  readonly tone: 'success' | 'accent' | 'warning' | 'danger';
  readonly sentence: string;
}

export function verdictOf(observations: Observations): Verdict {
  const { nodes, machines = [], alarms, unreported, step } = observations;
  const isChanging = step !== ChangeStep.UNSPECIFIED;
  if (nodes.some(({ state }) => state !== NodeState.UP)) {
    const { tone, sentence } = outageVerdict(observations);
    return { tone, sentence: `${sentence}${isChanging ? ', and a membership change is in progress' : ''}.` };
  }
  const [count, unit] = machines.some(hasShards) ? [machines.length, 'machine'] : [nodes.length, 'node'];
  const up = [`The only ${unit} is up`, `Both ${unit}s are up`][count - 1] ?? `All ${count} ${unit}s are up`;
  const change = isChanging ? ' and a membership change is in progress' : '';
  if (alarms > 0) {
    const problems = plural(alarms, 'alarm needs', 'alarms need');
    return { tone: 'warning', sentence: `${up}${change}, but ${problems} attention.` };
  }
  if (unreported.length > 0) {
    const problem = `${subject(unreported, machines)} did not send a health report`;
    return { tone: 'warning', sentence: `${up}${change}, but ${problem}.` };
  }
  if (isChanging) return { tone: 'accent', sentence: `${up},${change}.` };
  return { tone: 'success', sentence: `${up}, and the cluster is healthy.` };
}

function outageVerdict({ nodes, machines = [], buckets, step }: Observations): Verdict {
  const regions = byRegion(nodes, ({ datacenter }) => datacenter);
  // The observer can't tell whether a region is down or only cut off, in which case it still serves its own clients.
  const silent = regions
    .filter(([, members]) => members.every(({ state }) => state === NodeState.FAILED))
    .map(([name]) => name);
  const scattered = nodes
    .filter(({ state, datacenter = '' }) => state === NodeState.FAILED && !silent.includes(datacenter))
    .map(({ id }) => id);
  const failed = nodes.filter(({ state }) => state === NodeState.FAILED).map(({ id }) => id);
  const suspect = nodes
    .filter(({ state }) => state !== NodeState.FAILED && state !== NodeState.UP)
    .map(({ id }) => id);
  const outage = [
    ...(silent.length > 0
      ? [
          silent.length === 1
            ? `Region ${silent[0]} is unreachable`
            : `Regions ${listText(silent)} are unreachable`,
        ]
      : []),
    ...(scattered.length > 0
      ? [
          `${subject(scattered, machines)} ${shortNames(scattered, machines).length === 1 ? 'is' : 'are'} down`,
        ]
      : []),
    ...(suspect.length > 0 ? [`${subject(suspect, machines)} may be down`] : []),
  ].join(' and ');
  if (buckets === undefined) return { tone: 'warning', sentence: outage };
  const serving = regions
    .filter(([, members]) => members.some(({ state }) => state === NodeState.UP))
    .map(([name]) => name);
  const shortage = (down: readonly string[], verb: string): string | undefined => {
    const clauses = byRegion(serving, (region) => keysText(shortagesOf(buckets, region, down)))
      .filter(([keys]) => keys !== '')
      .map(([keys, alike]) => {
        const through = regions.length > 1 ? ` through ${listText(alike)}` : '';
        return `requests${through} ${verb} too few replicas for ${keys}`;
      });
    return clauses.length === 0 ? undefined : clauses.join(', and ');
  };
  const short = shortage(failed, 'find') ?? shortage([...failed, ...suspect], 'may find');
  if (short !== undefined) return { tone: 'danger', sentence: `${outage}, so ${short}` };
  // The joint phase also requires a quorum of the new replicas, which the tables don't list.
  if (step === ChangeStep.BOTH) return { tone: 'warning', sentence: outage };
  const enough =
    regions.length > 1
      ? `${listText(serving)} can still serve every bucket at its default levels`
      : 'every key still has enough replicas';
  return { tone: 'warning', sentence: `${outage}, but ${enough}` };
}

/** Names every affected bucket, with one phrase for the buckets that fare alike. */
function keysText(shortages: readonly Shortage[]): string {
  const phrases = [...Map.groupBy(shortages, ({ share }) => share)].map(([share, alike]) => {
    const keys = share === 1 ? 'the keys' : `about ${percentText(share)} of the keys`;
    const names = alike.map(({ bucket }) => bucket);
    return `${keys} in ${names.length === 1 ? 'bucket' : 'buckets'} ${listText(names)}`;
  });
  return phrases.join(' and for ');
}

function subject(ids: readonly string[], machines: readonly MachineNode[]): string {
  const names = shortNames(ids, machines);
  if (names.length <= 3) return listText(names);
  if (!machines.some(hasShards)) return `${ids.length} nodes`;
  const areWhole = names.every((name) => machines.some(({ id }) => id === name));
  return areWhole ? `${names.length} machines` : `${ids.length} shards`;
}
