import { RefreshCw } from 'lucide-react';
import type { ReactElement } from 'react';
import { useLocation } from 'wouter';
import { failureOf } from '../../api/failure.ts';
import { percentText, plural } from '../../text/format.ts';
import { Badge, type Tone } from '../../ui/badge.tsx';
import { Button, IconButton, Segments } from '../../ui/button.tsx';
import { Empty, ErrorState, Loading } from '../../ui/states.tsx';
import type { Listing } from './key-listing.ts';
import { KeyRows, type ListView } from './key-rows.tsx';
import type { LiveState } from './live-updates.ts';
import type { Scope } from './scope.ts';
import { useListing } from './use-listing.ts';

interface KeyListProps {
  readonly scope: Scope;
  readonly view: ListView;
}

const liveBadges: Readonly<Record<LiveState, readonly [Tone, string]>> = {
  connecting: ['neutral', 'Connecting'],
  live: ['success', 'Live'],
  reconnecting: ['warning', 'Reconnecting'],
  throttled: ['neutral', 'Updating every 5 s'],
  stopped: ['neutral', 'Not live'],
};

export function KeyList({ scope, view }: KeyListProps): ReactElement {
  const [, navigate] = useLocation();
  const { keys, listing, live } = useListing(scope);
  const [tone, liveText] = liveBadges[live];
  const count = listing?.rows.length ?? 0;
  const isAll = listing?.isComplete === true && !listing.hasUnlistedChanges;
  return (
    <section className="card data-list" aria-label="Keys">
      <div className="data-list-header">
        <h2>{count === 0 ? 'Keys' : `${plural(count, 'key')}${isAll ? '' : ' loaded'}`}</h2>
        <Badge tone={tone}>{liveText}</Badge>
        <Segments
          label="Show the keys as"
          options={['Tree', 'List']}
          value={view.isTree ? 'Tree' : 'List'}
          onChange={(name) =>
            navigate(view.linkWith({ view: name === 'List' ? 'list' : '' }), { replace: true })
          }
        />
        <IconButton icon={RefreshCw} label="Reload the keys" onClick={() => keys?.reload()} />
      </div>
      {listing !== undefined && count > 0 ? (
        <KeyRows rows={listing.rows} isAll={isAll} view={view} />
      ) : (
        <div className="data-rows">
          <NoRows scope={scope} listing={listing} retry={() => keys?.reload()} />
        </div>
      )}
      <div className="data-list-footer">
        <Footer scope={scope} listing={listing} retry={() => keys?.reload()} />
        {count > 0 && !listing?.isComplete && (
          <Button small onClick={() => keys?.loadMore()}>
            Load more
          </Button>
        )}
      </div>
    </section>
  );
}

interface StatusProps {
  readonly scope: Scope;
  readonly listing: Listing | undefined;
  retry(): unknown;
}

function NoRows({ scope, listing, retry }: StatusProps): ReactElement {
  if (listing?.error !== undefined) return <ErrorState error={listing.error} retry={retry} />;
  if (!listing?.isComplete) return <Loading />;
  const place = scope.group === undefined ? 'bucket' : 'group';
  return (
    <Empty title="No keys found">
      {scope.prefix.length > 0 ? `No key in this ${place} has this prefix.` : `This ${place} has no keys`}
      {scope.prefix.length === 0 && (scope.group === undefined ? ' outside of groups.' : '.')} New keys appear
      here as they are written.
    </Empty>
  );
}

function Footer({ scope, listing, retry }: StatusProps): ReactElement {
  const reload = (
    <Button small onClick={retry}>
      Reload
    </Button>
  );
  if (listing?.error !== undefined && listing.rows.length > 0) {
    return (
      <>
        <span role="alert" className="data-problem">
          {failureOf(listing.error).message}
        </span>
        {reload}
      </>
    );
  }
  if (listing?.isLoading && !listing.isComplete) {
    return (
      <>
        <span>Scanned {percentText(listing.fraction)} of the bucket</span>
        <progress aria-label="Scan progress" value={listing.fraction} />
      </>
    );
  }
  if (listing?.hasUnlistedChanges) {
    return (
      <>
        <span>More keys have changed than this list shows.</span>
        {reload}
      </>
    );
  }
  const isSample = scope.group === undefined && listing?.isComplete === false;
  return (
    <span>{isSample ? 'This is a sorted sample of the keys.' : 'The keys are listed in byte order.'}</span>
  );
}
