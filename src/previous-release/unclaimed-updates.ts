/** A replica on release 0.8.0 keeps no claims on request IDs. It can only report the attempts that it has stored. */

type Found = { readonly kind: 'reply'; readonly value: { readonly found: boolean } };

export async function grantWithoutClaims<Failure extends { readonly kind: string }>(
  requestIds: readonly Uint8Array[],
  isRetry: boolean,
  find: (requestId: Uint8Array) => Promise<Found | Failure>,
): Promise<'granted' | 'found' | Failure> {
  if (!isRetry) return 'granted';
  for (const outcome of await Promise.all(requestIds.map(find))) {
    if (!('value' in outcome)) return outcome;
    if (outcome.value.found) return 'found';
  }
  return 'granted';
}
