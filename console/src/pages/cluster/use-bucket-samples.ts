import { type UseQueryResult, useQuery } from '@tanstack/react-query';
import { diagnostics } from '../../api/clients.ts';
import { timeoutMs } from '../../api/queries.ts';
import type { BucketSample } from '../../gen/kindred/v1/diagnostic_pb.ts';

const pollMs = 500;

/** Sampling reads from the members' disks, so this query runs only when the page opens, the cluster map changes or the user asks. */
export function useBucketSamples(): UseQueryResult<readonly BucketSample[]> {
  return useQuery({
    queryKey: ['buckets', 'samples'],
    async queryFn({ signal, client, queryKey }) {
      const byMember = new Map<string, readonly BucketSample[]>();
      let nodeIds: string[] = [];
      for (;;) {
        const request = { nodeIds, includeBucketUsage: true };
        const { members } = await diagnostics.getClusterHealth(request, { signal, timeoutMs });
        for (const { nodeId, bucketUsage } of members) byMember.set(nodeId, bucketUsage?.samples ?? []);
        const samples = [...byMember.values()].flat();
        nodeIds = members.filter(({ bucketUsage }) => bucketUsage?.isCounting).map(({ nodeId }) => nodeId);
        if (nodeIds.length === 0) return samples;
        // Busy nodes count slowly, so show each bucket as soon as it has a sample.
        client.setQueryData(queryKey, samples);
        await new Promise((resolve) => setTimeout(resolve, pollMs));
      }
    },
    refetchOnWindowFocus: false,
  });
}
