/** Explains in words what a read returns, and why. */

import { GitMerge } from 'lucide-react';
import type { ReactElement } from 'react';
import { Link } from 'wouter';
import { type Bucket, ConflictPolicy } from '../../gen/kindred/v1/bucket_pb.ts';
import { ConsistencyLevelSchema, type Version } from '../../gen/kindred/v1/types_pb.ts';
import { keyLink, type LinkedKey } from '../../shell/links.ts';
import { plural } from '../../text/format.ts';
import { previewOf } from '../../text/versions.ts';
import { Card } from '../../ui/page.tsx';
import { type Inspection, idOf, statusOf } from './inspection.ts';

interface SummaryProps {
  readonly target: LinkedKey;
  readonly bucket: Bucket | undefined;
  readonly inspection: Inspection;
  readonly mayRead: boolean;
}

export function SummaryCard({
  target,
  bucket,
  inspection: { response, hasData },
  mayRead,
}: SummaryProps): ReactElement {
  const { merged, explanation, replicas } = response;
  const hasValue = merged.some(({ body }) => body.case === 'value');
  const differs = replicas.some((view) => ['stale', 'missing'].includes(statusOf(view, response)));
  const [verdict, ...details] = explanation.split(/(?<=\.) /);
  return (
    <Card title="Explanation">
      <div className="key-verdict" aria-live="polite">
        <strong>{verdict}</strong>
        <p>{details.join(' ')}</p>
      </div>
      {hasData && hasValue && (
        <ul className="row mono key-values" aria-label="Current versions">
          {merged.slice(0, 4).map((version) => (
            <li key={idOf(version)}>{previewOf(version)}</li>
          ))}
          {merged.length > 4 && <li>and {merged.length - 4} more</li>}
        </ul>
      )}
      <p className="muted">{ruleText(merged, bucket?.conflictPolicy)}</p>
      {differs && bucket !== undefined && bucket.conflictPolicy !== ConflictPolicy.LINEARIZABLE && (
        <p className="muted">
          A read merges the records of the replicas that respond, so a read at ONE can return an older state.
          This bucket reads at {ConsistencyLevelSchema.value[bucket.defaultRead]?.localName} by default, and
          has {plural(bucket.replication, 'replica')}.
        </p>
      )}
      {mayRead && (
        <div className="row">
          {hasValue && merged.length > 1 && (
            <Link className="button primary" href={keyLink('conflicts', target)}>
              <GitMerge aria-hidden size={16} />
              Resolve the conflict
            </Link>
          )}
          <Link className="button" href={keyLink('data', target)}>
            Open in Data
          </Link>
        </div>
      )}
    </Card>
  );
}

function ruleText(merged: readonly Version[], policy: ConflictPolicy | undefined): string {
  if (policy === ConflictPolicy.LINEARIZABLE) {
    return 'This bucket is linearizable, so its writes have a single order and need no vector clocks. Each write gets a higher revision, and takes effect once a majority of the replicas has stored it.';
  }
  if (merged.length === 0) {
    return 'A key has a place on the ring even if it has no value. Write the key while this page is open to see it reach its replicas.';
  }
  if (merged.some(({ body }) => body.case === 'merged')) {
    return "Updates to a CRDT merge instead of superseding each other. A replica's vector clock counts the updates that it has received from each coordinating replica.";
  }
  if (merged.every(({ body }) => body.case === 'deleted')) {
    return "A deleted or expired value leaves a tombstone, so that a stale replica can't bring back an older value. Reads report the key as absent, and the replicas remove the tombstone after a grace period.";
  }
  if (policy === ConflictPolicy.LAST_WRITE_WINS) {
    return 'In this bucket, the write with the latest timestamp wins. Replicas discard all other writes, even concurrent ones.';
  }
  if (merged.length > 1) {
    return "None of these writers had seen the others' writes, so no version supersedes another. The replicas keep them as siblings until a client writes a value with a context that covers them all.";
  }
  return 'A write supersedes the versions that its writer had seen. If a write arrives that has not seen this version, the replicas keep both as siblings.';
}
