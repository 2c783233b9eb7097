/** The signed-in identity and its permissions. The pages use them only to hide controls. The nodes enforce them. */

import { type FetchQueryOptions, type UseQueryResult, useQuery } from '@tanstack/react-query';
import { Verb, type WhoAmIResponse } from '../gen/kindred/v1/access_pb.ts';
import { access } from './clients.ts';
import { sessionKey } from './query-client.ts';

const verbs = {
  read: Verb.READ,
  write: Verb.WRITE,
  delete: Verb.DELETE,
  inspect: Verb.INSPECT,
  operate: Verb.OPERATE,
  administer: Verb.ADMINISTER,
} as const;

export type VerbName = 'read' | 'write' | 'delete' | 'inspect' | 'operate' | 'administer';

export interface Permissions {
  /** Checks a verb on the cluster, on a whole bucket, or on a key or prefix in a bucket. */
  may(verb: VerbName, bucket?: string, key?: Uint8Array): boolean;
  /** Returns the key prefixes on which the verb is allowed, in one bucket or in any. An empty prefix matches all keys. */
  prefixes(verb: VerbName, bucket?: string): readonly Uint8Array[];
}

export const sessionQuery: FetchQueryOptions<WhoAmIResponse> = {
  queryKey: sessionKey,
  queryFn: ({ signal }) => access.whoAmI({}, { signal, timeoutMs: 5000 }),
  staleTime: 10_000,
};

export function useSession(): UseQueryResult<WhoAmIResponse> {
  return useQuery({
    ...sessionQuery,
    refetchInterval: ({ state }) => (state.status === 'error' ? 2000 : 10_000),
  });
}

export function usePermissions(): Permissions {
  const grants = useSession().data?.grants ?? [];
  const prefixes: Permissions['prefixes'] = (verb, bucket) =>
    grants
      .filter((grant) => grant.verbs.includes(verbs[verb]))
      .filter((grant) => bucket === undefined || grant.bucket === '*' || grant.bucket === bucket)
      .map((grant) => grant.keyPrefix);
  return {
    prefixes,
    may: (verb, bucket = '*', key = new Uint8Array()) =>
      prefixes(verb, bucket).some((prefix) => prefix.every((byte, index) => key[index] === byte)),
  };
}
