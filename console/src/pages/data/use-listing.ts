import { Code } from '@connectrpc/connect';
import { useEffect, useState } from 'react';
import { keyValue, watches } from '../../api/clients.ts';
import { failureOf } from '../../api/failure.ts';
import { queryClient, sessionKey } from '../../api/query-client.ts';
import { KeyListing, type Listing } from './key-listing.ts';
import { keyQueryKey } from './key-query.ts';
import { type LiveState, LiveUpdates } from './live-updates.ts';
import type { Scope } from './scope.ts';

export interface LiveListing {
  readonly keys: KeyListing | undefined;
  readonly listing: Listing | undefined;
  readonly live: LiveState;
}

/** Lists and watches the scope, which must keep its identity between renders. The watch runs only while the tab is visible. */
export function useListing(scope: Scope): LiveListing {
  const [keys, setKeys] = useState<KeyListing>();
  const [listing, setListing] = useState<Listing>();
  const [live, setLive] = useState<LiveState>('connecting');
  useEffect(() => {
    const mounted = new AbortController();
    const keys = new KeyListing(scope, keyValue.scan, mounted.signal, (next) => {
      setListing(next);
      const code = next.error === undefined ? undefined : failureOf(next.error).code;
      if (code === Code.Unauthenticated || code === Code.PermissionDenied) refresh(sessionKey);
    });
    const updates = new LiveUpdates(scope, watches.watch, {
      onChanges(changes) {
        keys.apply(changes);
        for (const { key } of changes) {
          if (key !== undefined) refresh(keyQueryKey({ ...scope, key: key.groupKey ?? key.key }));
        }
      },
      onStale: () => void keys.reload(),
      onState: setLive,
    });
    let visible = new AbortController();
    const followIfVisible = (): void => {
      visible.abort();
      visible = new AbortController();
      if (!document.hidden) void updates.follow(AbortSignal.any([mounted.signal, visible.signal]));
    };
    setKeys(keys);
    void keys.loadMore();
    followIfVisible();
    document.addEventListener('visibilitychange', followIfVisible, { signal: mounted.signal });
    return () => mounted.abort();
  }, [scope]);
  return { keys, listing, live };
}

const scheduled = new Set<string>();

/** Refetches a query soon, and only once for a burst of changes. */
function refresh(queryKey: readonly string[]): void {
  const id = JSON.stringify(queryKey);
  if (scheduled.has(id) || queryClient.getQueryState(queryKey) === undefined) return;
  scheduled.add(id);
  setTimeout(() => {
    scheduled.delete(id);
    void queryClient.invalidateQueries({ queryKey }, { cancelRefetch: false });
  }, 250);
}
