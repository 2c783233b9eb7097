import { Code } from '@connectrpc/connect';
import { QueryCache, QueryClient } from '@tanstack/react-query';
import { failureOf } from './failure.ts';

export const sessionKey: readonly string[] = ['session'];

export function isOutage(error: Error | null): boolean {
  return error !== null && [Code.Unavailable, Code.DeadlineExceeded].includes(failureOf(error).code);
}

/** TanStack Query stops polling while the tab is hidden. */
export const queryClient: QueryClient = new QueryClient({
  defaultOptions: {
    queries: {
      retry: false,
      // A cluster on localhost is reachable even if the browser considers itself offline.
      networkMode: 'always',
      // Even a query that doesn't poll must recover when its node does.
      refetchInterval: ({ state }) => isOutage(state.error) && 2000,
    },
    mutations: { networkMode: 'always' },
  },
  queryCache: new QueryCache({
    onError(error, query) {
      const { code } = failureOf(error);
      const isAccessError = code === Code.Unauthenticated || code === Code.PermissionDenied;
      // The token may have expired, or its permissions may have changed.
      if (isAccessError && query.queryKey[0] !== sessionKey[0]) {
        void queryClient.invalidateQueries({ queryKey: sessionKey });
      }
    },
  }),
});
