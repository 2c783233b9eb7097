/** Sends records to replicas, stores and replays hints, and forwards what arrives from another region. */

import { isHintOutdated, isResident } from '../../../src/repair/core/hint.ts';
import type { HeldRecord } from '../growing/held-record.ts';
import type { ClusterMap, Hint, Node } from './state.ts';
import type { World } from './world.ts';

const key = new Uint8Array();

/** Returns the key's other replicas and learners in the node's region. */
export function neighborsOf(world: World, self: Node): readonly Node[] {
  const { replicas, learners } = self.map.owners;
  return [...replicas, ...learners]
    .map(world.node)
    .filter((node) => node !== self && node.region === self.region);
}

/** Sends a record under `map`, and keeps a hint if a replica misses it. */
export function replicate(
  world: World,
  from: Node,
  to: Node,
  map: ClusterMap,
  record: HeldRecord,
  done?: () => void,
): void {
  const fail = (): void => {
    if (map.owners.replicas.includes(to.id)) keepHint(world, from, to, record, 'uncounted');
  };
  const arrive = (): void => {
    if (!world.serves(to, map) || to.store.isCorrupt) {
      world.later(from, fail);
      return;
    }
    world.merge(to, record, `write from ${from.id}`);
    if (done !== undefined) world.send(to, from, done);
  };
  world.send(from, to, arrive, fail);
}

/** Merges a hint or a repair. If it came from another region and changed the record, the node forwards its merged record. */
export function mergeRepair(world: World, from: Node, to: Node, record: HeldRecord, origin: string): boolean {
  if (to.store.isCorrupt) return false;
  const isChanged = world.merge(to, record, `${origin} from ${from.id}`);
  const isVerbatim = world.bug === 'relay-passes-received-bytes' && origin === 'hint';
  if (from.region !== to.region && (isChanged || isVerbatim))
    for (const node of neighborsOf(world, to))
      replicate(world, to, node, to.map, isVerbatim ? record : to.store.record);
  return true;
}

export function mayKeepHints({ regionOf, bug }: World, { region, map }: Node): boolean {
  return (
    bug === 'hint-outside-residency' || isResident({ region, regionOf, ownersOfKey: () => map.owners }, key)
  );
}

/** Returns true if the hint was stored. A hint that doesn't count is often dropped, because hints would hide mistakes. */
export function keepHint(
  world: World,
  keeper: Node,
  target: Node,
  record: HeldRecord,
  kind: Hint['kind'],
): boolean {
  if (kind === 'uncounted' && world.random.percent(60)) return false;
  const isUnchecked = world.bug === 'late-hint-kept' && kind === 'uncounted';
  if (!isUnchecked && !mayKeepHints(world, keeper)) return false;
  keeper.store.hints.push({ target, record, kind, mark: world.now, isSent: false });
  world.check.residency(keeper);
  return true;
}

/** Sends a hint to its target or, if the key has moved, to all surviving replicas. */
export function replay(world: World, keeper: Node, hint: Hint): void {
  const { map, store } = keeper;
  const replicas = map.owners.replicas.map(world.node).filter(({ isLost }) => !isLost);
  const waiting = new Set(replicas.includes(hint.target) ? [hint.target] : replicas);
  // The only copy of a write gets its watermark when it is sent.
  const receiverMark = hint.kind === 'only-copy' ? world.now : hint.mark;
  hint.isSent = true;
  for (const node of [...waiting]) {
    world.send(keeper, node, () => {
      if (!world.serves(node, map)) return;
      const { collectedMark, bornMark } = node.store;
      const isOutdated = isHintOutdated({ receiverMark, collectedMark, bornMark }, () => false);
      if (!isOutdated && !mergeRepair(world, keeper, node, hint.record, 'hint')) return;
      world.send(node, keeper, () => {
        waiting.delete(node);
        if (waiting.size === 0) store.hints = store.hints.filter((each) => each !== hint);
      });
    });
  }
}
