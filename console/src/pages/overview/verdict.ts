/** Sums up the health of the cluster in one sentence. */

import { ChangeStep } from '../../gen/kindred/v1/cluster_pb.ts';
import { NodeState } from '../../gen/kindred/v1/topology_pb.ts';
import { listText, percentText, plural } from '../../text/format.ts';
import { hasShards, type MachineNode, shortNames } from '../../text/machines.ts';
import { byRegion } from '../../text/regions.ts';
import type { PlacementTable } from '../../ui/ring-slices.ts';
import { type PlacedBucket, shortBuckets } from './regional-outage.ts';

export interface Observations {
  readonly nodes: readonly { readonly id: string; readonly state: NodeState; readonly datacenter?: string }[];
  /** Needed only if the cluster has shards. */
  readonly machines?: readonly MachineNode[];
  /** One table for each replication factor in use. Undefined while any of them is unknown. */
  readonly placements: readonly PlacementTable[] | undefined;
  /** Needed only if the cluster has several regions. Undefined while any table is unknown. */
  readonly buckets?: readonly PlacedBucket[] | undefined;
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

function outageVerdict({ nodes, machines = [], placements, buckets, step }: Observations): Verdict {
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
  if (placements === undefined) return { tone: 'warning', sentence: outage };
  if (regions.length > 1 && buckets !== undefined) {
    const serving = regions
      .filter(([, members]) => members.some(({ state }) => state === NodeState.UP))
      .map(([name]) => name);
    const short =
      shortageText(buckets, serving, failed, 'find') ??
      shortageText(buckets, serving, [...failed, ...suspect], 'may find');
    if (short !== undefined) return { tone: 'danger', sentence: `${outage}, so ${short}` };
    if (step === ChangeStep.BOTH) return { tone: 'warning', sentence: outage };
    const enough = `${listText(serving)} can still serve every bucket at its default levels`;
    return { tone: 'warning', sentence: `${outage}, but ${enough}` };
  }
  const lost = lostQuorumText(placements, failed);
  if (lost !== undefined) return { tone: 'danger', sentence: `${outage}, so ${lost} have no quorum` };
  const atRisk = lostQuorumText(placements, [...failed, ...suspect]);
  if (atRisk !== undefined) return { tone: 'danger', sentence: `${outage}, so ${atRisk} may have no quorum` };
  // The joint phase also requires a quorum of the new replicas, which the tables don't list.
  if (step === ChangeStep.BOTH) return { tone: 'warning', sentence: outage };
  return { tone: 'warning', sentence: `${outage}, but every key still has a quorum` };
}

/** Describes the requests that can't meet their bucket's default level, with one clause for the regions that fare alike. */
function shortageText(
  buckets: readonly PlacedBucket[],
  regions: readonly string[],
  down: readonly string[],
  verb: string,
): string | undefined {
  const clauses = byRegion(regions, (region) => {
    const names = shortBuckets(buckets, region, down);
    return names.length > 3
      ? `${names.length} buckets`
      : names.length === 0
        ? ''
        : `${names.length === 1 ? 'bucket' : 'buckets'} ${listText(names)}`;
  }).flatMap(([names, alike]) =>
    names === '' ? [] : `requests through ${listText(alike)} ${verb} too few replicas for keys in ${names}`,
  );
  return clauses.length === 0 ? undefined : clauses.join(', and ');
}

function subject(ids: readonly string[], machines: readonly MachineNode[]): string {
  const names = shortNames(ids, machines);
  if (names.length <= 3) return listText(names);
  if (!machines.some(hasShards)) return `${ids.length} nodes`;
  const areWhole = names.every((name) => machines.some(({ id }) => id === name));
  return areWhole ? `${names.length} machines` : `${ids.length} shards`;
}

/** Describes the keys without a quorum. If the buckets differ, it describes those that are affected most. */
function lostQuorumText(placements: readonly PlacementTable[], down: readonly string[]): string | undefined {
  const shares = placements.map((table) => shareWithoutQuorum(table, down));
  const worst = Math.max(0, ...shares);
  if (worst === 0) return undefined;
  const keys = worst === 1 ? 'the keys' : `about ${percentText(worst)} of the keys`;
  if (shares.every((share) => share === worst)) return keys;
  return `${keys} in buckets with ${plural(placements[shares.indexOf(worst)]?.replication ?? 0, 'replica')}`;
}

function shareWithoutQuorum({ nodes, homes, replication }: PlacementTable, down: readonly string[]): number {
  const isUp = nodes.map(({ id }) => !down.includes(id));
  let lacking = 0;
  for (let first = 0; first < homes.length; first += replication) {
    let up = 0;
    for (let rank = 0; rank < replication; rank++) if (isUp[homes[first + rank] ?? -1]) up++;
    if (2 * up <= replication) lacking++;
  }
  return (lacking * replication) / homes.length;
}
