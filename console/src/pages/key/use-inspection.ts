import { type UseQueryResult, useQuery } from '@tanstack/react-query';
import { diagnostics } from '../../api/clients.ts';
import { keyMessage } from '../../api/keys.ts';
import { timeoutMs } from '../../api/queries.ts';
import { keyLink, type LinkedKey } from '../../shell/links.ts';
import { fingerprintOf, type Inspection, inspectionOf } from './inspection.ts';

/** The limit on the size of all replicas' records together, above which the values are not fetched. */
const shownBytesMax = 16 * 1024 * 1024;

/** Polls the key's replicas. Values can be large, so it fetches them only when something has changed. */
export function useInspection(target: LinkedKey, mayRead: boolean): UseQueryResult<Inspection> {
  return useQuery({
    queryKey: ['inspection', keyLink('key', target), mayRead],
    async queryFn({ client, queryKey, signal }) {
      const key = keyMessage(target);
      const earlier = client.getQueryData<Inspection>(queryKey);
      // The node waits for a paused replica until the deadline, so keep the deadline short.
      const outline = await diagnostics.inspectKey({ key }, { signal, timeoutMs: 2500 });
      if (earlier !== undefined && fingerprintOf(earlier.response) === fingerprintOf(outline)) return earlier;
      const bytes = outline.replicas.reduce((sum, { storedBytes }) => sum + Number(storedBytes), 0);
      if (!mayRead || bytes > shownBytesMax) return inspectionOf(outline, false, earlier);
      const response = await diagnostics.inspectKey({ key, includeData: true }, { signal, timeoutMs });
      return inspectionOf(response, true, earlier);
    },
    refetchInterval: 1000,
    structuralSharing: false,
  });
}
