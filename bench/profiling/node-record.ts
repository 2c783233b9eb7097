/** The trace that `node-probe.ts` records, and its conversion into a history of named delays. */

import { relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { NamedSpan, NodeHistory, Span, Stall } from './slow-causes.ts';

/** One event-loop iteration. */
export interface LoopTurn extends Span {
  /** The time that the loop was idle. */
  readonly idleMs: number;
  /** The time that the thread was runnable but had no core. */
  readonly noCoreMs: number;
  /** The thread's CPU time. For the remaining time, it was blocked on a lock or descheduled by the hypervisor. */
  readonly cpuMs: number;
}

/** V8's `.cpuprofile` format. Times are in microseconds. */
export interface CpuProfile {
  readonly nodes: readonly {
    readonly id: number;
    readonly callFrame: { readonly functionName: string; readonly url: string; readonly lineNumber: number };
    readonly children?: readonly number[];
  }[];
  readonly startTime: number;
  readonly endTime: number;
  readonly samples: readonly number[];
  readonly timeDeltas: readonly number[];
}

/** One node's trace. Times are Unix milliseconds, except in the profile. */
export interface NodeRecord {
  readonly turns: readonly LoopTurn[];
  readonly collections: readonly Span[];
  readonly commits: readonly Span[];
  readonly calls: readonly NamedSpan[];
  /** Failure counts by method, code and reason. */
  readonly failures: Readonly<Record<string, number>>;
  readonly profile: CpuProfile;
  /** The offset from profile time to Unix time, in milliseconds. */
  readonly profileEpochMs: number;
}

const stallMsMin = 2;
/** An activity that takes this fraction of a stall is considered its cause. */
const mostOfIt = 0.5;
/** Fewer samples can't reliably identify a function. */
const samplesMin = 3;
/** Frame dispatch code. If no single callee dominates a stall, the cause is the number of frames. */
const plumbing = /^(src\/(http2|peer-link|grpc-server|env|main)\b|bench\/)/;
const root = new URL('../..', import.meta.url);

/** `tables` lists the periods in which the node's storage engine wrote tables (see `tableWrites`). */
export function historyOf(name: string, record: NodeRecord, tables: readonly Span[]): NodeHistory {
  const stacks = new Stacks(record);
  const stalls = record.turns
    .flatMap((turn) => stallsOf(turn, stacks))
    .map((stall) => ({ ...stall, name: stallName(stall, record.collections, stacks) }));
  const commits = record.commits.map((commit) => ({
    ...commit,
    name:
      sharedMs(commit, tables) > (commit.untilMs - commit.fromMs) * mostOfIt
        ? 'a write, while the engine wrote tables'
        : 'a write and its fsync',
  }));
  return { name, stalls, commits, calls: record.calls };
}

/** Returns the parts of an iteration in which the loop was not idle. */
function stallsOf(turn: LoopTurn, stacks: Stacks): readonly Omit<Stall, 'name'>[] {
  const busyMs = turn.untilMs - turn.fromMs - turn.idleMs;
  if (busyMs < stallMsMin) return [];
  const ownShare = Math.max(0, 1 - turn.noCoreMs / busyMs);
  const part = (fromMs: number, untilMs: number): Omit<Stall, 'name'> => ({
    fromMs,
    untilMs,
    ownMs: (untilMs - fromMs) * ownShare,
    cpuMs: ((untilMs - fromMs) * turn.cpuMs) / busyMs,
  });
  if (turn.idleMs < 1) return [part(turn.fromMs, turn.untilMs)];
  // The loop was idle in the middle, between the timers and the I/O callbacks.
  const idle = stacks.idleIn(turn);
  return [
    part(turn.fromMs, idle[0] ?? turn.fromMs),
    part(idle.at(-1) ?? turn.fromMs + turn.idleMs, turn.untilMs),
  ].filter(({ fromMs, untilMs }) => untilMs - fromMs >= stallMsMin);
}

function stallName(stall: Span, collections: readonly Span[], stacks: Stacks): string {
  if (sharedMs(stall, collections) >= (stall.untilMs - stall.fromMs) * mostOfIt) return 'garbage collection';
  const blocker = stacks.blockerIn(stall);
  return blocker === undefined
    ? 'queued behind other frames, in one event-loop iteration'
    : `event loop blocked by ${blocker}`;
}

/** Returns how much of a period is covered by `spans`, which must not overlap. */
function sharedMs({ fromMs, untilMs }: Span, spans: readonly Span[]): number {
  let ms = 0;
  for (const span of spans) {
    ms += Math.max(0, Math.min(untilMs, span.untilMs) - Math.max(fromMs, span.fromMs));
  }
  return ms;
}

/** A profile's samples, indexed by time. */
class Stacks {
  /** Unix milliseconds, in ascending order. */
  readonly #atMs: readonly number[];
  readonly #samples: readonly number[];
  readonly #names = new Map<number, string>();
  /** The names of the project's own functions. */
  readonly #own = new Set<string>();
  readonly #parents = new Map<number, number>();

  constructor({ profile, profileEpochMs }: NodeRecord) {
    let micros = profile.startTime;
    this.#atMs = profile.timeDeltas.map((delta) => {
      micros += delta;
      return profileEpochMs + micros / 1000;
    });
    this.#samples = profile.samples;
    for (const { id, callFrame, children = [] } of profile.nodes) {
      const name = nameOf(callFrame);
      this.#names.set(id, name);
      if (name !== callFrame.functionName) this.#own.add(name);
      for (const child of children) this.#parents.set(child, id);
    }
  }

  /** Returns the times of the idle samples. */
  idleIn(span: Span): readonly number[] {
    return this.#indexesIn(span)
      .filter((index) => this.#names.get(this.#samples[index] as number) === '(idle)')
      .map((index) => this.#atMs[index] as number);
  }

  /** Returns the innermost project function that ran for most of the span, or `undefined` if none dominates. */
  blockerIn(span: Span): string | undefined {
    const indexes = this.#indexesIn(span);
    if (indexes.length < samplesMin) return undefined;
    const seen = new Map<string, { times: number; depth: number }>();
    for (const index of indexes) {
      for (const [name, depth] of this.#stackOf(this.#samples[index] as number)) {
        const known = seen.get(name);
        if (known === undefined) seen.set(name, { times: 1, depth });
        else {
          known.times++;
          known.depth = Math.max(known.depth, depth);
        }
      }
    }
    const [innermost] = [...seen]
      .filter(([, { times }]) => times >= indexes.length * mostOfIt)
      .sort((a, b) => b[1].depth - a[1].depth);
    const name = innermost?.[0];
    return name === undefined || plumbing.test(name.slice(name.indexOf(' ') + 1)) ? undefined : name;
  }

  /** Returns the distinct project functions on the stack, with their depths. */
  #stackOf(sample: number): ReadonlyMap<string, number> {
    const names: string[] = [];
    for (let id: number | undefined = sample; id !== undefined; id = this.#parents.get(id)) {
      names.push(this.#names.get(id) as string);
    }
    return new Map(
      names
        .reverse()
        .map((name, depth) => [name, depth] as const)
        .filter(([name]) => this.#own.has(name)),
    );
  }

  #indexesIn({ fromMs, untilMs }: Span): readonly number[] {
    const indexes: number[] = [];
    for (let index = this.#first(fromMs); index < this.#atMs.length; index++) {
      if ((this.#atMs[index] as number) >= untilMs) break;
      indexes.push(index);
    }
    return indexes;
  }

  /** Returns the index of the first sample at or after `fromMs`. */
  #first(fromMs: number): number {
    let [low, high] = [0, this.#atMs.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.#atMs[middle] as number) < fromMs) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/** Returns `function file:line` for project code, and omits the file for other code. */
function nameOf({ functionName, url, lineNumber }: CpuProfile['nodes'][number]['callFrame']): string {
  if (!url.startsWith(root.href) || url.includes('/node_modules/')) return functionName;
  const path = relative(fileURLToPath(root), fileURLToPath(url.split('?')[0] as string));
  return `${functionName || '(anonymous)'} ${path}:${lineNumber + 1}`;
}
