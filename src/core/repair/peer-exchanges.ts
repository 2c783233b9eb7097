/**
 * The comparisons with one other home that ended well, as far as tombstones have to know of them. A comparison tells that
 * what was here when it began is at the peer when it ended, on stable storage. It ripens:
 *
 *   ended     confirms at once what arrived before it began
 *   ripe      a grace later: all messages from before it ended have come or died, and so have honest hints
 *   relied on once the fence around the peer's store is durable (store-fence.ts): what arrived before it began is collectable
 *   settled   an eighth of the grace later: it may be deleted
 *
 * Of all comparisons only some are kept, at least a sixteenth of the grace apart, so that the list is bounded whatever the
 * interval of comparisons is. All times are running time of this store.
 *
 * What a comparison told is true only as long as the peer's store is no earlier state of itself. `stillHolds` is asked with
 * every greeting, and what does not hold any more is forgotten, but for what is relied on: there the fence refuses the greeting.
 */

import { type HandshakeStore, isSameProcess, type StoreProcess } from '../membership/store-process.ts';

/** A comparison that ended well. */
export interface EndedExchange {
  /** Before the first hash was read; nothing that counts was still on its way to the disk then. */
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  /** Who answered, from the first question to the end. */
  readonly process: StoreProcess;
  /** The mark that the peer's store held on stable storage at the end, stored after all that was compared. */
  readonly peerMark: number;
}

/** A comparison that ripens. */
export interface MaturingExchange extends EndedExchange {
  /** The mark of this node's own store half a grace after the end, and when it was noted: hints kept before it are refused. 0: not yet. */
  readonly ownMark: number;
  readonly ownMarkAtMs: number;
}

/** A comparison that collection relies on. */
export interface ReliedExchange extends MaturingExchange {
  readonly reliedAtMs: number;
}

/** What is kept of the comparisons with one peer, for one replication. Stored as it is. */
export interface PeerExchanges {
  /** Oldest first. */
  readonly maturing: readonly MaturingExchange[];
  /** Oldest first; the last is what is collectable by, the last that is settled what is deletable by. */
  readonly relied: readonly ReliedExchange[];
}

export const noExchanges: PeerExchanges = { maturing: [], relied: [] };

/** Kept comparisons are so far apart, as a part of the grace. */
const spacingPart = 1 / 16;
/** Relied on for so long, as a part of the grace, before anything is deleted. */
const settlePart = 1 / 8;
/** Bound on either list: more than fit into grace and a half at that distance. */
export const exchangesKeptMax = 64;

/** With a comparison that has just ended. The same object: it was too close to the one before, and adds nothing. */
export function withEnded(kept: PeerExchanges, ended: EndedExchange, graceMs: number): PeerExchanges {
  const last = kept.maturing.at(-1) ?? kept.relied.at(-1);
  if (last !== undefined && ended.startedAtMs - last.startedAtMs < graceMs * spacingPart) return kept;
  if (kept.maturing.length >= exchangesKeptMax) return kept;
  const maturing = { ...ended, ownMark: 0, ownMarkAtMs: 0 };
  return { maturing: [...kept.maturing, maturing], relied: kept.relied };
}

/** Notes this store's mark at comparisons that are half ripe. The same object: there were none. */
export function withOwnMark(
  kept: PeerExchanges,
  ownMark: number,
  nowMs: number,
  graceMs: number,
): PeerExchanges {
  const isDue = (each: MaturingExchange): boolean =>
    each.ownMark === 0 && nowMs >= each.endedAtMs + graceMs / 2;
  if (ownMark === 0 || !kept.maturing.some(isDue)) return kept;
  const maturing = kept.maturing.map((each) =>
    isDue(each) ? { ...each, ownMark, ownMarkAtMs: nowMs } : each,
  );
  return { maturing, relied: kept.relied };
}

/** The newest comparison that is ripe, or `undefined`. */
export function matureExchange(
  kept: PeerExchanges,
  nowMs: number,
  graceMs: number,
): MaturingExchange | undefined {
  // Half a grace since the mark was noted, too: where it was noted late, hints of the time in between are honest.
  return kept.maturing.findLast(
    (each) =>
      each.ownMark > 0 && nowMs >= each.endedAtMs + graceMs && nowMs >= each.ownMarkAtMs + graceMs / 2,
  );
}

/** Relies on a ripe comparison, whose fence must be durable by then. */
export function relyOn(
  kept: PeerExchanges,
  mature: MaturingExchange,
  nowMs: number,
  graceMs: number,
): PeerExchanges {
  const settled = kept.relied.findLastIndex((each) => isSettledBy(each, nowMs, graceMs));
  return {
    maturing: kept.maturing.filter((each) => each.startedAtMs > mature.startedAtMs),
    // Before the newest that is settled there is nothing left to know.
    relied: [...kept.relied.slice(Math.max(0, settled)), { ...mature, reliedAtMs: nowMs }].slice(
      -exchangesKeptMax,
    ),
  };
}

/** Everything that arrived before it is collectable as far as this peer is concerned. */
export function collectableBefore(kept: PeerExchanges): number | undefined {
  return kept.relied.at(-1)?.startedAtMs;
}

/** The newest relied on comparison that has settled: what arrived before it began may be deleted. */
export function settledExchange(
  kept: PeerExchanges,
  nowMs: number,
  graceMs: number,
): ReliedExchange | undefined {
  return kept.relied.findLast((each) => isSettledBy(each, nowMs, graceMs));
}

/** Whether the store that greets holds all that it held when a comparison with it ended. */
export function stillHolds(
  ended: Pick<EndedExchange, 'process' | 'peerMark'>,
  store: HandshakeStore,
): boolean {
  const { process, peerMark } = ended;
  if (isSameProcess(process, store)) return true;
  if (store.replicaId === process.replicaId) return store.openedAtMark >= peerMark;
  return store.formerReplicaId === process.replicaId && store.formerMark >= peerMark;
}

/** What is left of the comparisons once the peer greets with `store`. The same object: all. */
export function stillValid(kept: PeerExchanges, store: HandshakeStore): PeerExchanges {
  const maturing = kept.maturing.filter((each) => stillHolds(each, store));
  return maturing.length === kept.maturing.length ? kept : { maturing, relied: kept.relied };
}

function isSettledBy(each: ReliedExchange, nowMs: number, graceMs: number): boolean {
  return nowMs >= each.reliedAtMs + graceMs * settlePart;
}
