/** Describes what the loss of a region means. */

import type { RegionLoss } from '../../gen/kindred/v1/cluster.ts';
import { DiagnosticServiceDefinition } from '../../gen/kindred/v1/diagnostic.ts';
import type { ClusterClient } from '../client/client.ts';
import { durationMsOf, formatDurationMs } from './duration-text.ts';

const outcomes = [
  ['unaffectedBuckets', 'unaffected'],
  ['availableBuckets', 'quorum and linearizable writes survive, and those levels keep working'],
  [
    'durableBuckets',
    'quorum and linearizable writes survive, but those levels fail until you remove the region',
  ],
  [
    'minorityBuckets',
    'only each-quorum and all writes are sure to survive, and quorum and linearizable requests fail until you remove the region',
  ],
  ['lostBuckets', 'all keys are lost'],
] as const;

/** Longer lists of buckets are cut off. `--json` has all names. */
const namesMax = 10;

/** Returns an empty string unless the cluster has several regions. */
export function regionLossText(losses: readonly RegionLoss[]): string {
  if (losses.length < 2) return '';
  const lines = losses.flatMap((loss) => [
    `If ${loss.region} is lost${loss.needsRecovery ? ' (too few voters would remain, so you would need "kindred cluster recover")' : ''}:`,
    ...outcomes.flatMap(([field, outcome]) =>
      loss[field].length === 0 ? [] : `  ${namesText(loss[field])}: ${outcome}`,
    ),
  ]);
  return `${lines.join('\n')}\nLocal levels keep working wherever a bucket still has copies, but a lost region's latest local writes are lost.\n`;
}

function namesText(names: readonly string[]): string {
  const more = names.length - namesMax;
  return names.slice(0, namesMax).join(', ') + (more > 0 ? ` and ${more} more` : '');
}

/** Reports how far the surviving members are behind each lost region. Throws CallFailure. */
export async function lostLagNotes(
  client: ClusterClient,
  regions: readonly string[],
): Promise<readonly string[]> {
  const { members } = await client.query(DiagnosticServiceDefinition, 'getClusterHealth', { nodeIds: [] });
  return regions.flatMap((region) => {
    const lags = members.flatMap(({ nodeId, regionStatus }) =>
      regionStatus === undefined || regions.includes(regionStatus.region)
        ? []
        : regionStatus.lags
            .filter(({ fromRegion }) => fromRegion === region)
            .map(({ lag }) => ({ nodeId, ms: durationMsOf(lag) })),
    );
    if (lags.length === 0) return [];
    const unproven = lags.filter(({ ms }) => ms === undefined).map(({ nodeId }) => nodeId);
    if (unproven.length > 0)
      return `the lag behind ${region} is unproven on ${unproven.join(', ')}, so writes of any age may be missing there`;
    const lag = formatDurationMs(Math.max(...lags.map(({ ms = 0 }) => ms)));
    return `the last proven lag behind ${region} is ${lag}: the members that responded have every quorum write that it acknowledged before then, but may lack later ones`;
  });
}
