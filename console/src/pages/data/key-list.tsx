import { useVirtualizer } from '@tanstack/react-virtual';
import { RefreshCw } from 'lucide-react';
import { type KeyboardEvent, type ReactElement, useEffect, useRef } from 'react';
import { Link } from 'wouter';
import { failureOf } from '../../api/failure.ts';
import { keyText } from '../../text/bytes.ts';
import { percentText, plural } from '../../text/format.ts';
import { Badge, type Tone } from '../../ui/badge.tsx';
import { Button, IconButton } from '../../ui/button.tsx';
import { Empty, ErrorState, Loading } from '../../ui/states.tsx';
import { TimeLeft } from './expiry.tsx';
import type { KeyListing, Listing, Row } from './key-listing.ts';
import type { LiveState } from './live-updates.ts';
import type { Scope } from './scope.ts';
import { useListing } from './use-listing.ts';

interface KeyListProps {
  readonly scope: Scope;
  /** The selected key, as text. */
  readonly selected: string | undefined;
  linkTo(key: string): string;
}

const liveBadges: Readonly<Record<LiveState, readonly [Tone, string]>> = {
  connecting: ['neutral', 'Connecting'],
  live: ['success', 'Live'],
  reconnecting: ['warning', 'Reconnecting'],
  throttled: ['neutral', 'Updating every 5 s'],
  stopped: ['neutral', 'Not live'],
};

export function KeyList({ scope, ...links }: KeyListProps): ReactElement {
  const { keys, listing, live } = useListing(scope);
  const [tone, liveText] = liveBadges[live];
  const count = listing?.rows.length ?? 0;
  const isAll = listing?.isComplete && !listing.hasUnlistedChanges;
  return (
    <section className="card data-list" aria-label="Keys">
      <div className="data-list-header">
        <h2>{count === 0 ? 'Keys' : `${plural(count, 'key')}${isAll ? '' : ' loaded'}`}</h2>
        <Badge tone={tone}>{liveText}</Badge>
        <IconButton icon={RefreshCw} label="Reload the keys" onClick={() => keys?.reload()} />
      </div>
      {keys !== undefined && listing !== undefined && count > 0 ? (
        <Rows keys={keys} listing={listing} {...links} />
      ) : (
        <div className="data-rows">
          <NoRows scope={scope} listing={listing} retry={() => keys?.reload()} />
        </div>
      )}
      <div className="data-list-footer">
        <Footer scope={scope} listing={listing} retry={() => keys?.reload()} />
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
  if (scope.group !== undefined) return <span>The keys in a group are listed in byte order.</span>;
  return <span>Keys outside a group come in no particular order.</span>;
}

const rowHeight = 36;

interface RowsProps extends Omit<KeyListProps, 'scope'> {
  readonly keys: KeyListing;
  readonly listing: Listing;
}

function Rows({ keys, listing, selected, linkTo }: RowsProps): ReactElement {
  const { rows, isLoading, error } = listing;
  const scroller = useRef<HTMLDivElement>(null);
  const virtualizer = useVirtualizer({
    count: rows.length,
    getScrollElement: () => scroller.current,
    estimateSize: () => rowHeight,
    overscan: 8,
  });
  const items = virtualizer.getVirtualItems();
  const isNearEnd = (items.at(-1)?.index ?? 0) >= rows.length - 20;
  useEffect(() => {
    if (isNearEnd && !isLoading && error === undefined) void keys.loadMore();
  }, [keys, isNearEnd, isLoading, error]);
  return (
    <div ref={scroller} className="data-rows">
      <ul style={{ height: virtualizer.getTotalSize() }} onKeyDown={moveFocus}>
        {items.map(({ index, start }) => {
          const row = rows[index] as Row;
          const text = keyText(row.key);
          return (
            <li key={row.id} style={{ top: start, height: rowHeight }}>
              <Link href={linkTo(text)} aria-current={text === selected || undefined} title={text}>
                {Date.now() - row.changedAt < 2000 && <i key={row.changedAt} />}
                <code>{text}</code>
                {row.expireTime !== undefined && <TimeLeft until={row.expireTime} />}
                {row.isCrdt && <Badge>CRDT</Badge>}
                {row.versions > 1 && <Badge tone="warning">{row.versions} siblings</Badge>}
              </Link>
            </li>
          );
        })}
      </ul>
    </div>
  );
}

function moveFocus(event: KeyboardEvent): void {
  if (event.key !== 'ArrowDown' && event.key !== 'ArrowUp') return;
  event.preventDefault();
  const row = (event.target as HTMLElement).closest('li');
  (event.key === 'ArrowDown' ? row?.nextElementSibling : row?.previousElementSibling)
    ?.querySelector('a')
    ?.focus();
}
