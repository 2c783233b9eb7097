/**
 * Tells a member that has moved from a copy of its disk. Both have the member's data and a new address, so one rule decides: a store has
 * moved only if it continues where it stopped.
 *
 * - A peer rejects a store that has reported a later watermark from another address (`originalOf`), because it has run twice.
 * - A store whose configuration has only new addresses may be meant for a second cluster, so it contacts the old addresses only if
 *   it can't be a copy (`isSameDirectory`). The peers can't tell the copy of a member that has stayed down from a move.
 */

/** A host and a peer port, as in `10.0.0.1:7500`. */
export type Endpoint = string;

export interface Place {
  readonly node: string;
  readonly endpoint: Endpoint;
}

/** What a process says about its store in a handshake. */
export interface Arrival extends Place {
  /** The same for a store and all its copies, so that their watermarks are comparable. */
  readonly lineage: number;
  readonly replicaId: number;
  /** The store's watermark when it first started at this endpoint. */
  readonly arrivedAtMark: number;
}

/** Where a peer's store was last seen serving. */
export interface Sighting extends Omit<Arrival, 'arrivedAtMark'> {
  readonly mark: number;
  /** The endpoint in this node's configuration, if the store has left it. The entry then no longer vouches for a process there. */
  readonly left?: Endpoint | undefined;
}

/** Stored as JSON in the data directory, so the property names must not change. */
export interface AddressHistory {
  readonly clusterId: string;
  readonly lineage: number;
  readonly endpoint: Endpoint;
  readonly arrivedAtMark: number;
  /** The members and seeds that were configured at the last start. A seed has no node ID. */
  readonly configured: readonly Place[];
  /** The old places that the store avoids, because it could not prove that it has moved. */
  readonly abandoned: readonly Place[];
  /** Oldest first. */
  readonly sightings: readonly Sighting[];
  /** The `DirectoryMark.location` at the last start. It is absent if it couldn't be determined. */
  readonly location?: string | undefined;
  /** The IP addresses, by node ID, that the store with this ID was dialing instead of names. Absent if there were none. */
  readonly learned?:
    | { readonly replicaId: number; readonly addresses: Readonly<Record<string, string>> }
    | undefined;
}

/** A member gets a new lineage with each empty disk. Copies of its last few disks are still recognized. */
const lineagesMax = 4;

/**
 * Returns the original if the arrival is a copy. `configured` is the member's endpoint in this node's configuration, with which an
 * operator accepts a copy.
 */
export function originalOf(
  sightings: readonly Sighting[],
  arrival: Arrival,
  configured: Endpoint | undefined,
): Sighting | undefined {
  const seen = sightings.find(({ lineage }) => lineage === arrival.lineage);
  if (seen === undefined || seen.endpoint === arrival.endpoint) return undefined;
  const isAccepted = arrival.endpoint === configured && seen.left !== configured;
  return isAccepted || arrival.arrivedAtMark >= seen.mark ? undefined : seen;
}

/** Returns true if the store was seen at another endpoint, and has provably moved from there. */
export function hasMoved(sightings: readonly Sighting[], arrival: Arrival): boolean {
  return sightings.some(
    ({ lineage, endpoint, mark }) =>
      lineage === arrival.lineage && endpoint !== arrival.endpoint && arrival.arrivedAtMark >= mark,
  );
}

/** Adds a reported watermark to one member's sightings. Returns the same array if it is nothing new. */
export function withSighting(
  sightings: readonly Sighting[],
  { arrivedAtMark, ...store }: Arrival,
  mark: number,
  configured: Endpoint | undefined,
): readonly Sighting[] {
  // A process that hasn't served yet may still be rejected by another peer, and must not turn the original into a copy.
  if (mark <= arrivedAtMark) return sightings;
  const seen = sightings.find(({ lineage }) => lineage === store.lineage);
  // A store that was rolled back has a new replica ID, and may report lower watermarks than before.
  if (seen?.replicaId === store.replicaId && mark <= seen.mark) return sightings;
  const hasLeft = store.endpoint !== configured && [seen?.endpoint, seen?.left].includes(configured);
  const latest = { ...store, mark, left: hasLeft ? configured : undefined };
  return [...sightings.filter((other) => other !== seen), latest].slice(-lineagesMax);
}

/** Returns true if the store provably runs in the same directory, and for the same cluster, as at its last start. */
export function isSameDirectory(
  last: AddressHistory,
  now: Pick<AddressHistory, 'clusterId' | 'location'>,
): boolean {
  return now.location !== undefined && now.location === last.location && now.clusterId === last.clusterId;
}

/** Returns true if the configuration lists peers, but none at a known address. */
export function areAllNew(configured: readonly Place[], known: readonly Place[]): boolean {
  const endpoints = new Set(known.map(({ endpoint }) => endpoint));
  return configured.length > 0 && !configured.some(({ endpoint }) => endpoints.has(endpoint));
}
