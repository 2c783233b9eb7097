/** Draws random operations on a few text keys, two counters and a lease. The simulator and the transaction model share them. */

import { type KeyCheck, leaseKey, type Transaction, type Writes } from '../checkers/strictly-serializable.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';

export type DrawnOperation =
  | { readonly kind: 'read'; readonly keys: readonly string[] }
  /** A `single` operation writes one key without a transaction. */
  | { readonly kind: 'transaction' | 'single'; readonly transaction: Transaction };

const texts = ['a', 'b', 'c'];
export const dataKeys: readonly string[] = [...texts, 'm', 'n'];
export const allKeys: readonly string[] = [...dataKeys, leaseKey];

/** `name` must be unique. `seen` holds the contents that clients have most recently seen. */
export function drawOperation(random: SeededRandom, name: string, seen: Writes): DrawnOperation {
  const x = random.pick(texts);
  const y = random.pick(texts.filter((key) => key !== x));
  const [from, to] = random.percent(50) ? ['m', 'n'] : ['n', 'm'];
  const put = (key: string): Writes => ({ [key]: `${name}/${key}` });
  const putOrDelete = (key: string): Writes => (random.percent(60) ? put(key) : { [key]: undefined });
  const unchanged = (key: string): KeyCheck => ({ key, is: seen[key] });
  const single = (writes: Writes): DrawnOperation => ({
    kind: 'single',
    transaction: { checks: [], writes },
  });
  const transact = (checks: KeyCheck[], writes: Writes, lease?: string): DrawnOperation => ({
    kind: 'transaction',
    transaction: { checks, writes, lease },
  });
  const lease = seen[leaseKey];
  const attach =
    typeof lease === 'string' ? transact([], { ...put(x), ...put(y) }, lease) : single(put(leaseKey));
  return random.pick<DrawnOperation>([
    { kind: 'read', keys: [random.pick(allKeys)] },
    {
      kind: 'read',
      keys: random.pick([
        [x, y],
        [from, to],
        [x, leaseKey],
      ]),
    },
    { kind: 'read', keys: allKeys },
    single(random.pick([put(x), { [to]: 1 }])),
    transact([{ key: from, atLeast: 2 }], { [from]: -2, [to]: 2 }),
    transact([{ key: x, is: undefined }], { ...put(x), ...put(y) }),
    transact([unchanged(random.pick([y, leaseKey])), unchanged(x)], putOrDelete(y)),
    transact([], { [from]: 1, [to]: random.pick([1, undefined]), ...putOrDelete(x) }),
    attach,
    attach,
    random.pick([single(putOrDelete(leaseKey)), transact([], putOrDelete(leaseKey))]),
  ]);
}
