/**
 * Divides a rate quota among the members by max-min fairness. Each member gossips its *claims*, which are the fractions of each quota
 * that it wants. Claims are powers of two, so that they rarely change.
 */

/** The named claims of an entry take up to this many characters, and a character takes up to three bytes. */
const charactersMax = 1_300;
/** The maximum size of a gossip entry. */
const entryBytesMax = 4 * 1024;
/** Ends an entry whose named claims are incomplete. */
const incomplete = '*';
/**
 * The last line of such an entry holds further claims in short form, followed by a semicolon if it has all of them. Each is a hash of the
 * name and the claim's negative exponent, both in base 36.
 */
const shortClaims = /^#([0-9a-z]*)(;?)\*$/m;
const hashLength = 6;
const shortLength = hashLength + 1;

export interface PeerClaims {
  readonly isUp: boolean;
  /** The member's gossip entry, if it has one. */
  readonly entry: string | undefined;
}

export interface Claims {
  /** Returns undefined if the entry has no claim for the quota. */
  of(quota: string): number | undefined;
  readonly isComplete: boolean;
}

/** Returns a member's next claim. A claim is at most halved in each period, so that a client can pause without losing its share. */
export function nextClaim(claim: number, wanted: number, members: number): number {
  if (wanted === 0) return claim * members > 1 ? claim / 2 : 0;
  return Math.max(claim / 2, 2 ** Math.ceil(Math.log2(Math.min(1, wanted))));
}

/** Returns the largest fraction of a quota that this member may use. It is never less than an equal share. */
export function fairShare(quota: string, peers: readonly Claims[]): number {
  let members = peers.length + 1;
  const claims = peers.map((peer) => peer.of(quota) ?? (peer.isComplete ? 0 : 1 / members));
  let left = 1;
  for (const claim of claims.sort((a, b) => a - b)) {
    if (claim > left / members) break;
    left -= claim;
    members--;
  }
  return left / members;
}

/**
 * Returns the entries that count. A member that is down claims nothing. If most members seem to be down, though, this member is more likely
 * to be cut off from them, and they may still be using what they have claimed.
 */
export function entriesInEffect(peers: readonly PeerClaims[]): readonly (string | undefined)[] {
  const isCutOff = 2 * peers.filter(({ isUp }) => !isUp).length > peers.length + 1;
  return peers.map(({ isUp, entry }) => (isUp || isCutOff ? entry : ''));
}

/** Encodes as many claims as fit in a gossip entry, largest first. */
export function encodeClaims(claims: readonly (readonly [quota: string, claim: number])[]): string {
  const sorted = claims.toSorted(([, a], [, b]) => b - a);
  let text = '';
  for (const [at, [quota, claim]] of sorted.entries()) {
    const line = `${quota} 1/${1 / claim}\n`;
    if (text.length + line.length <= charactersMax) {
      text += line;
      continue;
    }
    const end = at + Math.floor((entryBytesMax - utf8Bytes(`${text}#;${incomplete}`)) / shortLength);
    const short = sorted
      .slice(at, end)
      .map(([name, part]) => hashOf(name) + Math.min(35, Math.round(-Math.log2(part))).toString(36));
    return `${text}#${short.join('')}${end >= sorted.length ? ';' : ''}${incomplete}`;
  }
  return text;
}

/** A member without an entry hasn't been heard from. It may be using an equal share of any quota. */
export function decodeClaims(text: string = incomplete): Claims {
  const lines = [...text.matchAll(/^(.+) 1\/([1-9]\d*)$/gm)];
  const byName = new Map(lines.map(([, quota, parts]) => [quota as string, 1 / Number(parts)]));
  const [, short = '', ending] = shortClaims.exec(text) ?? [];
  const byHash = new Map<string, number>();
  // Reading backward lets the larger claim win if two names have the same hash.
  for (let at = short.length - shortLength; at >= 0; at -= shortLength)
    byHash.set(short.slice(at, at + hashLength), 2 ** -Number.parseInt(short.charAt(at + hashLength), 36));
  return {
    of: (quota) => byName.get(quota) ?? (byHash.size === 0 ? undefined : byHash.get(hashOf(quota))),
    isComplete: ending === ';' || !text.endsWith(incomplete),
  };
}

/** Returns 31 bits of the FNV-1a hash. It is part of the gossip protocol, and must not change. */
function hashOf(quota: string): string {
  let hash = 0x811c9dc5;
  for (let at = 0; at < quota.length; at++) hash = Math.imul(hash ^ quota.charCodeAt(at), 0x01000193);
  return (hash >>> 1).toString(36).padStart(hashLength, '0');
}

/** Returns an upper bound on the size of a text in UTF-8, which is exact for ASCII. */
function utf8Bytes(text: string): number {
  return text.length + 2 * (text.match(/[^ -~\n]/g)?.length ?? 0);
}
