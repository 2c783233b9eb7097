import { type UseQueryResult, useQuery } from '@tanstack/react-query';
import { keyValue } from '../../api/clients.ts';
import { keyMessage } from '../../api/keys.ts';
import { timeoutMs } from '../../api/queries.ts';
import type { GetResponse } from '../../gen/kindred/v1/kv_pb.ts';
import { keyLink, type LinkedKey } from '../../shell/links.ts';

export function keyQueryKey(address: LinkedKey): readonly string[] {
  return ['data-key', keyLink('data', address)];
}

/** The list's watch refreshes this query. Polling covers expiration and keys outside the listed range. */
export function useKey(address: LinkedKey): UseQueryResult<GetResponse> {
  return useQuery({
    queryKey: keyQueryKey(address),
    queryFn: ({ signal }) => keyValue.get({ key: keyMessage(address) }, { signal, timeoutMs }),
    refetchInterval: 5000,
    gcTime: 0,
  });
}
