/**
 * Tracks the successful exchanges with one other replica, for tombstone collection. An exchange covers
 * everything that this node held when the exchange started. It proves that this data was durable on the peer
 * when the exchange ended. An exchange then goes through these stages:
 *
 *   ended      Records that arrived before the exchange started are confirmed.
 *   mature     One grace period later, all messages and valid hints that predate the exchange's end have arrived or expired.
 *   relied on  The fence for the peer's store is durable (store-fence.ts), so the confirmed records are collectable.
 *   settled    An eighth of the grace period later, those records are deletable.
 *
 * Retained exchanges are at least a sixteenth of the grace period apart, which bounds the list however often exchanges run. All
 * times are in running time (this store's total uptime).
 *
 * The proof holds only if the peer's store isn't rolled back. Every handshake checks `stillHolds` and discards invalidated
 * exchanges. An exchange that has reached the "relied on" stage is never discarded this way, because its fence makes this node
 * reject the rolled-back store.
 */

import { type HandshakeStore, isSameProcess } from '../../core/store-process.ts';
import {
  type EndedExchange,
  exchangesKeptMax,
  type MaturingExchange,
  type PeerExchanges,
  type ReliedExchange,
} from '../../storage/core/stored-exchanges.ts';

export const noExchanges: PeerExchanges = { maturing: [], relied: [] };

/** The minimum spacing of retained exchanges, as a fraction of the grace period. */
const spacingPart = 1 / 16;
/**
 * The delay between the "relied on" and "settled" stages of an exchange, as a fraction of the grace period.
 * The confirmed records become deletable after this delay.
 */
const settlePart = 1 / 8;

/**
 * Adds an exchange that just ended. Returns `kept` unchanged if the exchange started too soon after the previous one, or if the
 * list is full.
 */
export function withEnded(kept: PeerExchanges, ended: EndedExchange, graceMs: number): PeerExchanges {
  const last = kept.maturing.at(-1) ?? kept.relied.at(-1);
  if (last !== undefined && ended.startedAtMs - last.startedAtMs < graceMs * spacingPart) return kept;
  if (kept.maturing.length >= exchangesKeptMax) return kept;
  const maturing = { ...ended, ownMark: 0, ownMarkAtMs: 0 };
  return { maturing: [...kept.maturing, maturing], relied: kept.relied };
}

/**
 * Sets `ownMark` on the exchanges that ended at least half a grace period ago. Returns `kept` unchanged if none of them needs it.
 */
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

/** Returns the newest mature exchange, if any. */
export function matureExchange(
  kept: PeerExchanges,
  nowMs: number,
  graceMs: number,
): MaturingExchange | undefined {
  // The watermark may have been recorded late, so also wait until it is half a grace period old. Hints that
  // were stored just before the watermark then have time to arrive.
  return kept.maturing.findLast(
    (each) =>
      each.ownMark > 0 && nowMs >= each.endedAtMs + graceMs && nowMs >= each.ownMarkAtMs + graceMs / 2,
  );
}

/** Moves a mature exchange to the "relied on" stage. The fence for the peer's store must already be durable. */
export function relyOn(
  kept: PeerExchanges,
  mature: MaturingExchange,
  nowMs: number,
  graceMs: number,
): PeerExchanges {
  const settled = kept.relied.findLastIndex((each) => isSettledBy(each, nowMs, graceMs));
  return {
    maturing: kept.maturing.filter((each) => each.startedAtMs > mature.startedAtMs),
    // Drop the exchanges that precede the newest settled one, because it supersedes them.
    relied: [...kept.relied.slice(Math.max(0, settled)), { ...mature, reliedAtMs: nowMs }].slice(
      -exchangesKeptMax,
    ),
  };
}

/** Returns the cutoff time for this peer. Only records that arrived before the cutoff can be collectable. */
export function collectableBefore(kept: PeerExchanges): number | undefined {
  return kept.relied.at(-1)?.startedAtMs;
}

/** Returns the newest settled exchange. Records that arrived before it started are deletable. */
export function settledExchange(
  kept: PeerExchanges,
  nowMs: number,
  graceMs: number,
): ReliedExchange | undefined {
  return kept.relied.findLast((each) => isSettledBy(each, nowMs, graceMs));
}

/** Returns true if the peer's store, as reported in its handshake, still has all the data that it had when the exchange ended. */
export function stillHolds(
  ended: Pick<EndedExchange, 'process' | 'peerMark'>,
  store: HandshakeStore,
): boolean {
  const { process, peerMark } = ended;
  if (isSameProcess(process, store)) return true;
  if (store.replicaId === process.replicaId) return store.openedAtMark >= peerMark;
  return store.formerReplicaId === process.replicaId && store.formerMark >= peerMark;
}

/** Discards the exchanges that a handshake from `store` invalidates. Returns `kept` itself if all remain valid. */
export function stillValid(kept: PeerExchanges, store: HandshakeStore): PeerExchanges {
  const maturing = kept.maturing.filter((each) => stillHolds(each, store));
  return maturing.length === kept.maturing.length ? kept : { maturing, relied: kept.relied };
}

function isSettledBy(each: ReliedExchange, nowMs: number, graceMs: number): boolean {
  return nowMs >= each.reliedAtMs + graceMs * settlePart;
}
