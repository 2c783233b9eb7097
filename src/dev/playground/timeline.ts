/**
 * The Playground's record of the user's actions and the nodes' reports. It merges similar reports, so that it
 * stays readable.
 */

import type { Action, PeerState, TimelineEvent } from './playground-state.ts';

export const EVENTS_MAX = 200;
/**
 * A report is merged into a similar event if that event was updated within this time. Reports are never
 * merged across a user action.
 */
const mergeMs = 10_000;

export type CountedKind = 'hints' | 'handoff' | 'read-repair' | 'anti-entropy';
type About = Pick<TimelineEvent, 'node' | 'key'>;

/** An event that later reports can be merged into. */
interface Merged {
  readonly id: number;
  /** For each node that the event is about, the nodes that made the report. */
  readonly reporters: Map<string | undefined, Set<string>>;
  count: number;
  updatedMs: number;
}

export class Timeline {
  readonly #nowMs: () => number;
  readonly #events = new Map<number, TimelineEvent>();
  readonly #merged = new Map<string, Merged>();
  #lastId = 0;

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  get events(): TimelineEvent[] {
    return [...this.#events.values()];
  }

  action(kind: Action['kind'], text: string, about: About = {}): void {
    this.#merged.clear();
    this.add(kind, text, about);
  }

  /** Returns the ID of the new event. */
  add(kind: TimelineEvent['kind'], text: string, about: About = {}): number {
    const id = ++this.#lastId;
    this.#events.set(id, { id, kind, text, atMs: this.#nowMs(), ...about });
    this.#events.delete(id - EVENTS_MAX);
    return id;
  }

  /** Records that `reporter` has changed its view of `node`. */
  peerChanged(reporter: string, node: string, state: PeerState): void {
    // If a node makes the same report twice, its view has changed in between, so the second report is a new event.
    if (this.#merged.get(state)?.reporters.get(node)?.has(reporter) === true) this.#merged.delete(state);
    this.#report(state, state, reporter, node, 1);
  }

  /** Records that one of `reporter`'s counters has grown by `count`. */
  counted(kind: CountedKind, reporter: string, count: number, node?: string): void {
    if (count > 0) this.#report(`${kind} ${node}`, kind, reporter, node, count);
  }

  #report(
    name: string,
    kind: PeerState | CountedKind,
    reporter: string,
    node: string | undefined,
    count: number,
  ): void {
    const updatedMs = this.#nowMs();
    let merged = this.#merged.get(name);
    if (merged === undefined || updatedMs - merged.updatedMs > mergeMs || !this.#events.has(merged.id)) {
      merged = { id: this.add(kind, '', { node }), reporters: new Map(), count: 0, updatedMs };
      this.#merged.set(name, merged);
    }
    merged.reporters.set(node, (merged.reporters.get(node) ?? new Set<string>()).add(reporter));
    merged.count += count;
    merged.updatedMs = updatedMs;
    const event = this.#events.get(merged.id) as TimelineEvent;
    this.#events.set(merged.id, { ...event, text: mergedText(kind, merged) });
  }
}

/** Writes one clause for all the nodes that have the same reporters. */
function mergedText(kind: PeerState | CountedKind, { reporters, count }: Merged): string {
  const clauses = Map.groupBy(reporters, ([, who]) => listText([...who]));
  const texts = [...clauses].map(([who, about]) =>
    reportText(kind, who, listText(about.flatMap(([node]) => node ?? [])), count),
  );
  return texts.join('; ');
}

function listText(ids: readonly string[]): string {
  const sorted = ids.toSorted((one, other) => one.length - other.length || (one < other ? -1 : 1));
  const last = sorted.pop() ?? '';
  return sorted.length === 0 ? last : `${sorted.join(', ')} and ${last}`;
}

function reportText(kind: PeerState | CountedKind, who: string, node: string, count: number): string {
  const counted = (noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`;
  switch (kind) {
    case 'suspect':
      return `${who} suspected ${node}`;
    case 'failed':
      return `${who} marked ${node} as failed`;
    case 'up':
      return `${who} marked ${node} as up`;
    case 'hints':
      return `${who} stored ${counted('hint')} for ${node}`;
    case 'handoff':
      return `${who} handed off ${counted('hint')} to ${node}`;
    case 'read-repair':
      return `${who} updated ${counted('stale replica')} with read repair`;
    case 'anti-entropy':
      return `Anti-entropy repaired ${counted('record')} on ${who}`;
  }
}
