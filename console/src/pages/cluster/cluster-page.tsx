/** Answers the question "What will this change do?". */

import type { ReactElement } from 'react';
import { Page } from '../../ui/page.tsx';
import { BucketsCard } from './buckets-card.tsx';
import './cluster.css';
import { HotKeysCard } from './hot-keys-card.tsx';
import { MembersCard } from './members-card.tsx';
import { RegionLossCard } from './region-losses.tsx';
import { RepairsCard } from './repairs-card.tsx';

export function ClusterPage(): ReactElement {
  return (
    <Page title="Cluster" description="Change the members and buckets while the cluster serves requests.">
      <MembersCard />
      <div className="columns cluster-columns">
        <RepairsCard />
        <HotKeysCard />
      </div>
      <BucketsCard />
      <RegionLossCard />
    </Page>
  );
}
