/** The queries that several pages share. */

import { type FetchQueryOptions, type UseQueryResult, useQuery } from '@tanstack/react-query';
import type { WhoAmIResponse } from '../gen/kindred/v1/access_pb.ts';
import type { Bucket } from '../gen/kindred/v1/bucket_pb.ts';
import type { GetPlacementResponse, Topology } from '../gen/kindred/v1/topology_pb.ts';
import { compareNames } from '../text/format.ts';
import { buckets, topology } from './clients.ts';
import { queryClient } from './query-client.ts';
import { sessionQuery } from './session.ts';

/** A paused node accepts connections but never responds, so every query needs a timeout. */
export const timeoutMs = 5000;
/** A write that times out has an unknown outcome, so it waits longer. */
export const writeTimeoutMs = 30_000;

export function useTopology(): UseQueryResult<Topology> {
  return useQuery({
    queryKey: ['topology'],
    async queryFn({ signal, client, queryKey }) {
      const current = (await topology.getTopology({}, { signal, timeoutMs })).topology as Topology;
      current.nodes.sort((a, b) => compareNames(a.id, b.id));
      const earlier = client.getQueryData<Topology>(queryKey);
      // The buckets are part of the cluster map.
      if (earlier !== undefined && earlier.epoch !== current.epoch)
        void client.invalidateQueries({ queryKey: bucketsQuery.queryKey });
      return current;
    },
    refetchInterval: 2000,
  });
}

/** Returns the sorted regions of the members. The list is empty if the cluster has no regions. */
export function useRegions(): readonly string[] {
  return [...new Set(useTopology().data?.nodes.flatMap(({ datacenter }) => datacenter || []))].sort();
}

/** Returns the bucket's placement table, and fetches it again whenever the cluster map changes. */
export function usePlacement(bucket: string): UseQueryResult<GetPlacementResponse> {
  const epoch = useTopology().data?.epoch;
  return useQuery({
    queryKey: ['placement', bucket, String(epoch)],
    queryFn: ({ signal }) => topology.getPlacement({ bucket, allRegions: true }, { signal, timeoutMs }),
    placeholderData: (previous) => previous,
  });
}

const bucketsQuery: FetchQueryOptions<readonly Bucket[]> = {
  queryKey: ['buckets'],
  async queryFn({ signal }) {
    const all: Bucket[] = [];
    let pageToken = '';
    do {
      const page = await buckets.listBuckets({ pageToken }, { signal, timeoutMs });
      all.push(...page.buckets);
      pageToken = page.nextPageToken;
    } while (pageToken !== '');
    return all;
  },
  // The parts of a page mount one after another, and each would fetch the list again.
  staleTime: 1000,
};

export function useBuckets(): UseQueryResult<readonly Bucket[]> {
  return useQuery({ ...bucketsQuery, refetchInterval: 10_000 });
}

/** Starts the calls that most pages wait for, so that they overlap with rendering. The pages report any errors. */
export async function prefetchFirstQueries(): Promise<void> {
  await queryClient.prefetchQuery(sessionQuery);
  const session = queryClient.getQueryData<WhoAmIResponse>(sessionQuery.queryKey);
  if (session !== undefined && session.grants.length > 0) await queryClient.prefetchQuery(bucketsQuery);
}
