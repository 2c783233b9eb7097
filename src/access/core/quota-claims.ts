/**
 * Divides a rate quota among the members by max-min fairness. Each member gossips its *claims*, which are the fractions of each quota
 * that it wants. Claims are powers of two, so that they rarely change.
 */

/** The maximum size of a gossip entry is 4 KiB, and a character takes up to three bytes. */
const charactersMax = 1_300;
/** Ends a list of claims that is incomplete. */
const incomplete = '*';

export interface Claims {
  readonly byQuota: ReadonlyMap<string, number>;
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
  const claims = peers.map(({ byQuota, isComplete }) => byQuota.get(quota) ?? (isComplete ? 0 : 1 / members));
  let left = 1;
  for (const claim of claims.sort((a, b) => a - b)) {
    if (claim > left / members) break;
    left -= claim;
    members--;
  }
  return left / members;
}

/** Encodes as many claims as fit in a gossip entry, largest first. */
export function encodeClaims(claims: readonly (readonly [quota: string, claim: number])[]): string {
  let text = '';
  for (const [quota, claim] of claims.toSorted(([, a], [, b]) => b - a)) {
    const line = `${quota} 1/${1 / claim}\n`;
    if (text.length + line.length > charactersMax) return text + incomplete;
    text += line;
  }
  return text;
}

/** A member without an entry runs an older release, or hasn't been heard from. It may be using an equal share of any quota. */
export function decodeClaims(text: string = incomplete): Claims {
  const lines = [...text.matchAll(/^(.+) 1\/([1-9]\d*)$/gm)];
  return {
    byQuota: new Map(lines.map(([, quota, parts]) => [quota as string, 1 / Number(parts)])),
    isComplete: !text.endsWith(incomplete),
  };
}
