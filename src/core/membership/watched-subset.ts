/**
 * Selects the peers that a node monitors directly. In a large cluster, these are its nearest neighbors in both directions on a ring
 * of hashed node IDs. Monitoring is therefore symmetric, neighbors share most of their peers (which serve as indirect probers), and
 * a node that joins or leaves affects only the nodes near it.
 */

/** Returns the peers to monitor, sorted: `watchedMax` of them, or all of them if there are at most 2 * `watchedMax` members. */
export function watchedSubset(
  self: string,
  members: readonly string[],
  watchedMax: number,
): readonly string[] {
  const others = members.filter((node) => node !== self);
  if (others.length < 2 * watchedMax) return others.sort();
  const circle = [...members].map((node) => ({ node, place: placeOf(node) }));
  circle.sort((a, b) => a.place - b.place || (a.node < b.node ? -1 : 1));
  const own = circle.findIndex((each) => each.node === self);
  const watched: string[] = [];
  for (let step = 1; step <= watchedMax / 2; step++) {
    for (const at of [own + step, own - step]) {
      const neighbour = circle[(at + circle.length) % circle.length];
      if (neighbour !== undefined) watched.push(neighbour.node);
    }
  }
  return watched.sort();
}

/**
 * 32-bit FNV-1a with a final mixing step. Without that step, names that differ only in their suffix would be adjacent on the ring.
 */
function placeOf(name: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < name.length; i++) hash = Math.imul(hash ^ name.charCodeAt(i), 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}
