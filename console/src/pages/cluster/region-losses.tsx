/** Shows which buckets would survive the permanent loss of each region. */

import type { ReactElement } from 'react';
import { useClusterStatus } from '../../api/cluster-status.ts';
import { program } from '../../api/root.ts';
import type { RegionLoss } from '../../gen/kindred/v1/cluster_pb.ts';
import { listText } from '../../text/format.ts';
import { Card } from '../../ui/page.tsx';

const namesMax = 10;

const outcomes = [
  ['lostBuckets', 'danger', 'All keys are lost.'],
  [
    'minorityBuckets',
    'warning',
    'Quorum and linearizable writes may be lost, and those levels fail until you remove the region.',
  ],
  [
    'durableBuckets',
    'warning',
    'Quorum and linearizable writes survive, but those levels fail until you remove the region.',
  ],
  ['availableBuckets', 'success', 'Quorum and linearizable writes survive, and those levels keep working.'],
  ['unaffectedBuckets', 'success', 'The region has no copies, so nothing changes.'],
] as const;

/** Shows nothing unless the cluster has several regions. */
export function RegionLossCard(): ReactElement | null {
  const losses = useClusterStatus().data?.regionLosses ?? [];
  if (losses.length < 2) return null;
  return (
    <Card
      title="Losing a region"
      description="Local levels keep working wherever a bucket still has copies, but a lost region's latest local writes are lost."
    >
      <RegionLosses losses={losses} />
    </Card>
  );
}

export function RegionLosses({ losses }: { readonly losses: readonly RegionLoss[] }): ReactElement {
  return (
    <div className="columns cluster-losses">
      {losses.map((loss) => (
        <div key={loss.region}>
          <h3>If {loss.region} is lost</h3>
          {outcomes.map(
            ([field, tone, text]) =>
              loss[field].length > 0 && (
                <p key={field} data-tone={tone}>
                  <strong>{namesText(loss[field])}:</strong> {text}
                </p>
              ),
          )}
          {loss.needsRecovery && (
            <p data-tone="neutral">
              Too few voters would remain, so you would first need <code>{program} cluster recover</code>.
            </p>
          )}
        </div>
      ))}
    </div>
  );
}

function namesText(names: readonly string[]): string {
  const more = names.length - namesMax;
  return listText(more > 0 ? [...names.slice(0, namesMax), `${more} more`] : names);
}
