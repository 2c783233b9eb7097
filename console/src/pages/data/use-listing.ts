import { Code } from '@connectrpc/connect';
import { useEffect, useState } from 'react';
import { keyValue, watches } from '../../api/clients.ts';
import { failureOf } from '../../api/failure.ts';
import { keyOfMessage } from '../../api/keys.ts';
import { queryClient, sessionKey } from '../../api/query-client.ts';
import { KeyListing, type Levels } from './key-listing.ts';
import { keyQueryKey } from './key-query.ts';
import { type LiveState, LiveUpdates } from './live-updates.ts';
import type { Scope } from './scope.ts';

export interface LiveListing {
  readonly keys: KeyListing | undefined;
  readonly levels: Levels;
  readonly live: LiveState;
}

/** Lists and watches the scope. Both arguments must keep their identity between renders. The watch runs only while the tab is visible. */
export function useListing(scope: Scope, delimiter: Uint8Array): LiveListing {
  const [keys, setKeys] = useState<KeyListing>();
  const [levels, setLevels] = useState<Levels>(new Map());
  const [live, setLive] = useState<LiveState>('connecting');
  useEffect(() => {
    const mounted = new AbortController();
    const publish = (next: Levels): void => {
      setLevels(next);
      const codes = [...next.values()].map(({ error }) => error !== undefined && failureOf(error).code);
      if (codes.includes(Code.Unauthenticated) || codes.includes(Code.PermissionDenied)) refresh(sessionKey);
    };
    const keys = new KeyListing({ scope, delimiter, scan: keyValue.scan, signal: mounted.signal, publish });
    const updates = new LiveUpdates(scope, watches.watch, {
      onChanges(changes) {
        keys.apply(changes);
        for (const { key } of changes) {
          if (key !== undefined) refresh(keyQueryKey(keyOfMessage(scope.bucket, key)));
        }
      },
      onStale: () => keys.reload(),
      onState: setLive,
    });
    let visible = new AbortController();
    const followIfVisible = (): void => {
      visible.abort();
      visible = new AbortController();
      if (!document.hidden) void updates.follow(AbortSignal.any([mounted.signal, visible.signal]));
    };
    setKeys(keys);
    followIfVisible();
    document.addEventListener('visibilitychange', followIfVisible, { signal: mounted.signal });
    return () => mounted.abort();
  }, [scope, delimiter]);
  return { keys, levels, live };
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
