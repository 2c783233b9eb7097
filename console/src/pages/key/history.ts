/**
 * Derives which write superseded which. An edge requires that the later write's clock covers the earlier write's dot.
 * Consecutive counters prove nothing, because one replica can coordinate two siblings.
 */

import { compacted, covers, type Dot, dotId } from './clocks.ts';
import type { SeenWrite } from './inspection.ts';

/** Consecutive writes of one replica in one epoch, from the counter `first` up to `last`. */
export interface DotRange {
  readonly first: bigint;
  readonly last: Dot;
}

export interface HistoryNode {
  readonly id: string;
  /** Undefined for writes that are known only from clocks. */
  readonly write: SeenWrite | undefined;
  readonly ranges: readonly DotRange[];
  /** A write is `unavailable` if the page saw it earlier, but none of the responding replicas knows about it. */
  readonly status: 'current' | 'superseded' | 'unavailable';
  /** The IDs of the writes that superseded this one, without those that follow from a longer path. */
  readonly successors: readonly string[];
}

/** More ranges than this share one node if the same writes superseded them. */
const separateRangesMax = 3;

/** `current` has the IDs of the surviving versions, and `seen` covers the writes that the replicas know about. */
export function historyOf(
  writes: readonly SeenWrite[],
  current: ReadonlySet<string>,
  seen: readonly Dot[],
): HistoryNode[] {
  const successorsOf = (dot: Dot): string[] => {
    const later = writes.filter(({ clock }) => covers(clock, dot));
    const direct = later.filter(({ clock }) => !later.some((between) => covers(clock, between.dot)));
    return direct.map((write) => dotId(write.dot));
  };
  const known = writes.map((write): HistoryNode => {
    const id = dotId(write.dot);
    const successors = successorsOf(write.dot);
    const isSuperseded = successors.length > 0 || covers(seen, write.dot);
    const status = current.has(id) ? 'current' : isSuperseded ? 'superseded' : 'unavailable';
    return { id, write, ranges: [{ first: write.dot.counter, last: write.dot }], status, successors };
  });
  const inferred = unseenRanges(writes, seen).map(
    (range): HistoryNode => ({
      id: dotId(range.last),
      write: undefined,
      ranges: [range],
      status: 'superseded',
      successors: successorsOf(range.last),
    }),
  );
  const grouped = [...Map.groupBy(inferred, ({ successors }) => successors.join()).values()].flatMap(
    (nodes) =>
      nodes.length > separateRangesMax
        ? [{ ...(nodes[0] as HistoryNode), ranges: nodes.flatMap(({ ranges }) => ranges) }]
        : nodes,
  );
  return [...grouped, ...known];
}

/** Splits the writes that only clocks mention into ranges, so that each clock covers all of a range or none of it. */
function unseenRanges(writes: readonly SeenWrite[], seen: readonly Dot[]): DotRange[] {
  const entries = [...seen, ...writes.flatMap(({ clock }) => clock)];
  const written = new Set(writes.map(({ dot }) => dotId(dot)));
  const around = writes.flatMap(({ dot }) => [{ ...dot, counter: dot.counter - 1n }, dot]);
  const actors = Map.groupBy([...entries, ...around], ({ replica, epoch }) => `${replica}:${epoch}`);
  const ranges: DotRange[] = [];
  for (const ends of actors.values()) {
    let first = 1n;
    for (const last of ends.sort((a, b) => Number(a.counter - b.counter))) {
      if (last.counter < first) continue;
      if (!written.has(dotId(last)) && covers(entries, last)) {
        ranges.push({ first: last.counter === compacted ? compacted : first, last });
      }
      first = last.counter + 1n;
    }
  }
  return ranges;
}
