import { Fragment, type ReactElement } from 'react';
import { useSearchParams } from 'wouter';
import { useBuckets } from '../../api/queries.ts';
import { usePermissions } from '../../api/session.ts';
import { ConflictPolicy } from '../../gen/kindred/v1/bucket_pb.ts';
import { keyLink, type LinkedKey } from '../../shell/links.ts';
import { usePermittedBuckets } from '../../ui/bucket-select.tsx';
import { Page } from '../../ui/page.tsx';
import { Denied, Loaded } from '../../ui/states.tsx';
import { GraphCard } from './graph-card.tsx';
import { HistoryCard } from './history-card.tsx';
import './key.css';
import { guardedKey, keyOfQuery } from '../../api/keys.ts';
import { KeyLookup, NoKeyChosen } from './key-lookup.tsx';
import { PlacementCard } from './placement-card.tsx';
import { ReplicasCard } from './replicas-card.tsx';
import { SummaryCard } from './summary-card.tsx';
import { useInspection } from './use-inspection.ts';

export function KeyPage(): ReactElement {
  const [query] = useSearchParams();
  const { may } = usePermissions();
  const buckets = useBuckets();
  const permitted = usePermittedBuckets('inspect', 'read');
  const bucket = query.get('bucket') || (permitted?.[0]?.name ?? 'default');
  const target = keyOfQuery(bucket, query);
  const content = (): ReactElement => {
    if (target === undefined) return <NoKeyChosen bucket={bucket} />;
    const hasHistory = buckets.data?.find(({ name }) => name === bucket)?.history !== undefined;
    const showsHistory = hasHistory && may('read', bucket, guardedKey(target));
    const showsReplicas = may('inspect', bucket, guardedKey(target));
    if (!showsHistory && !showsReplicas)
      return (
        <Denied requires="the inspect permission on this key, or the read permission in a bucket with a history" />
      );
    return (
      <Fragment key={keyLink('key', target)}>
        {showsHistory && <HistoryCard target={target} />}
        {showsReplicas && <InspectedKey target={target} />}
      </Fragment>
    );
  };
  return (
    <Page title="Key" description="Why do I get this value?">
      <KeyLookup bucket={bucket} target={target} />
      {buckets.data === undefined ? <Loaded query={buckets}>{content}</Loaded> : content()}
    </Page>
  );
}

function InspectedKey({ target }: { readonly target: LinkedKey }): ReactElement {
  const mayRead = usePermissions().may('read', target.bucket, guardedKey(target));
  const bucket = useBuckets().data?.find(({ name }) => name === target.bucket);
  const isLinearizable = bucket?.conflictPolicy === ConflictPolicy.LINEARIZABLE;
  return (
    <Loaded query={useInspection(target, mayRead)}>
      {(inspection) => (
        <>
          <div className="columns key-summary">
            <SummaryCard target={target} bucket={bucket} inspection={inspection} mayRead={mayRead} />
            <PlacementCard target={target} />
          </div>
          <GraphCard inspection={inspection} policy={bucket?.conflictPolicy} />
          <ReplicasCard
            target={target}
            inspection={inspection}
            mayRead={mayRead}
            isLinearizable={isLinearizable}
          />
        </>
      )}
    </Loaded>
  );
}
