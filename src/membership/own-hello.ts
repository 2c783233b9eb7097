/** Builds the handshake that identifies this node to its peers. */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import { softwareVersion } from '../config/software-version.ts';
import { encodeAddress } from '../core/cluster-map/member-address.ts';
import { type Hash64, tokenText } from '../core/layout/token.ts';
import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import { compatibilityOf } from '../peer-link/compatibility.ts';
import type { IdentityStore } from '../storage/stores/identity-store.ts';

/**
 * Returns two functions: one builds the current handshake, and the other returns the digest of the full configuration. `reads` is
 * the newest storage format that this node can read.
 */
export function ownHello(
  layout: ClusterLayout,
  identity: Pick<IdentityStore, 'format' | 'replicaId' | 'openedAtMark' | 'former' | 'foundingRecord'>,
  { clusterId, generation, reads }: Pick<Hello, 'clusterId' | 'generation'> & { readonly reads: number },
): { readonly hello: () => Hello; readonly layoutDigest: () => string } {
  const address = encodeAddress(layout.self);
  const digestOf = (text: string): string => tokenText(layout.hash64(Buffer.from(text)));
  // The digests are cached, because a cluster exchanges many handshakes.
  let cached = { text: '', whole: '', withoutAddresses: '' };
  const digests = (): typeof cached => {
    const text = layout.map.origin;
    if (text !== cached.text)
      cached = { text, whole: digestOf(text), withoutAddresses: layoutDigestOf(layout.hash64, text) };
    return cached;
  };
  return {
    layoutDigest: () => digests().whole,
    hello: () => ({
      ...compatibilityOf({ holds: identity.format, reads }),
      clusterId,
      clusterUid: identity.foundingRecord?.clusterUid,
      requiresUid: identity.foundingRecord?.requiresUid,
      nodeId: layout.self.id,
      replicaId: identity.replicaId,
      // Send the configuration that the cluster map was created from, which may differ from this node's configuration file.
      configuration: layout.map.origin,
      softwareVersion,
      generation,
      openedAtMark: identity.openedAtMark,
      formerReplicaId: identity.former?.replicaId ?? 0,
      formerMark: identity.former?.mark ?? 0,
      // The protocol sends map version 1 as 0.
      mapNumber: layout.version === 1 ? 0 : layout.version,
      address,
      layoutDigest: digests().withoutAddresses,
    }),
  };
}

/** Returns `Hello.layout_digest` for a canonical configuration. */
export function layoutDigestOf(hash64: Hash64, configuration: string): string {
  return tokenText(hash64(Buffer.from(withoutAddresses(configuration))));
}

/** Removes the addresses of members from a canonical configuration. */
function withoutAddresses(configuration: string): string {
  const fields = ['host', 'client_port', 'peer_port', 'http_port'];
  return JSON.stringify(JSON.parse(configuration), (key, value: unknown) =>
    fields.includes(key) ? undefined : value,
  );
}
