/**
 * A leader underestimates a value's age if it received the value late, or was down while no peer ran. No acceptor overestimates an age
 * (core/linearizable/expiry.ts), so the leader can safely use the greatest one that they report.
 */

import { meetsMajorities } from '../../core/cluster-map/acceptor-groups.ts';
import { idLength } from '../../core/linearizable/applied-requests.ts';
import { type ExpiryClock, expires, mayBeOlder } from '../../core/linearizable/expiry.ts';
import type { LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import { type Asking, greatestAgeMs, type ShownState } from './key-agreement.ts';
import type { Leadership } from './leadership.ts';

/**
 * Returns a clock that knows the greatest age of the record's value, or `undefined` if the term has ended. The wall clock decides only
 * whether the acceptors are asked, so a wrong one costs a round trip, but never ends a value early.
 */
export function* withGreatestAge(
  { groups }: Leadership,
  record: LinearizableRecord,
  own: ExpiryClock,
): Asking<ExpiryClock | undefined> {
  if (!expires(record)) return own;
  const nowMicros = own.clusterMicros();
  if (!mayBeOlder(record, nowMicros, own.ageMs(record))) return own;
  // The renewal of a lock that isn't due must not wait for a hung acceptor.
  const isEnough = (shown: readonly ShownState[]): boolean =>
    !mayBeOlder(record, nowMicros, greatestAgeMs(record, shown)) ||
    (nowMicros < record.expiresAt &&
      meetsMajorities(groups, (store) => shown.some(({ acceptor }) => acceptor === store)));
  const shown = yield { kind: 'recall', id: new Uint8Array(idLength), isEnough, isBrief: true };
  return shown && { ...own, ageMs: (asked) => Math.max(own.ageMs(asked), greatestAgeMs(asked, shown)) };
}
