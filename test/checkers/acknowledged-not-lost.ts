/**
 * Guarantee 1 (docs/guarantees.md): an acknowledged write that was not superseded is readable after the
 * faults, and is on every replica at the end of the run.
 *
 * A write may disappear only if a chain of superseding writes leads from it to a version that still exists. The chain is built from
 * contexts and from the clocks of versions that really existed, so a dot that a record's clock covers but no version superseded is
 * lost. Clocks prove nothing about compacted epochs, which `closed-epochs.ts` handles. A write with an unknown outcome may
 * supersede others, but one reported as not applied may not. Retries with the same request ID are one write, and any of their dots
 * represents it. Under last-write-wins, the surviving version must be the write itself or a later one in the (written-at, dot)
 * order of ADR 4. No read and no replica may prefer a write that had finished before this one started (`timestamp-order.ts`).
 *
 * The guarantee holds at every level, even ONE. After disk loss (`copies-left.ts`), a write must survive only if more replicas
 * acknowledged it than have lost data since it was sent, or more fsynced it than have lost fsynced data. A write acknowledged by
 * hints alone (at ANY, or with sloppy handoff while all replicas are down) must survive if the node that accepted it keeps its
 * disk, and there were more hints than disks lost since, counting fallback nodes. Power loss doesn't affect hints, which are
 * fsynced and kept until their target has fsynced. A final read below ALL must see a write only if the remaining copies plus the
 * replicas read exceed N.
 *
 * Also checked: a write supersedes no more than its context covers, and an add-sibling write supersedes nothing (ADR 3). Versions
 * covered by a tombstone that may have been collected count as superseded (`collected.ts`).
 *
 * Limits: expired values are treated as deletions. Without a disk observer, a write with an unknown outcome and an unknown dot
 * excuses anything that the final context covers. The final state is not compared if a replica stays corrupt, which
 * `replicas-converge` reports.
 */

import { attemptText, violationOf } from './attempt-text.ts';
import { ClockFloor, counterIn, coversParts, partsOf } from './clock-floor.ts';
import { collectedDots, withAged, withCollected } from './collected.ts';
import { copiesOf, lossesOfReplicas, responsesOf } from './copies-left.ts';
import { isExempt } from './exemptions.ts';
import type {
  ClockEntries,
  DotName,
  KeyHistory,
  RunHistory,
  SeenContext,
  Violation,
  WriteAttempt,
} from './history.ts';
import { seenCovers } from './history.ts';
import {
  type DoneRead,
  type DoneWrite,
  type KnownVersion,
  type KnownVersions,
  knownVersions,
} from './known-versions.ts';
import { copiesKept, mustSee } from './regional-quorums.ts';
import { excuseForLosing, leadMsOf } from './timestamp-order.ts';

const name = 'acknowledged-not-lost';

export function acknowledgedNotLost(key: KeyHistory, run: RunHistory): readonly Violation[] {
  const violations: Violation[] = [];
  const known = knownVersions(key);
  checkContexts(key, known, violations);
  if (known.doneWrites.length === 0) return violations;

  const replicas = key.currentReplicas.length;
  const left = (write: DoneWrite): number => copiesOrHintsKept(key, run, write, run.endedMs);
  const promised = known.doneWrites.filter((write) => write.outcome.dot !== undefined && left(write) > 0);

  const intact = key.replicas.every((replica) => replica.record !== 'corrupt');
  const states = new Map<string, { readonly nodes: string[]; readonly state: FinalState }>();
  for (const { node, record, versions, clock } of intact ? key.replicas : []) {
    const same = states.get(record ?? '');
    if (same !== undefined) {
      same.nodes.push(node);
      continue;
    }
    const context = withCollected(key, { clock, dots: [] }, run.endedMs);
    const held = [...versions.map((version) => version.dot), ...collectedDots(key, run.endedMs)];
    const state = new FinalState(key, run, known, context, held);
    states.set(record ?? '', { nodes: [node], state });
  }
  for (const { nodes, state } of states.values()) {
    for (const write of promised) {
      const loss = state.lossOf(write);
      if (loss === undefined) continue;
      const message = `${attemptText(write)} was acknowledged by ${ackText(write)}, but at the end ${nodes.join(', ')} ${loss}`;
      violations.push(violationOf(name, key, [write], run.endedMs, message));
    }
  }

  for (const read of known.doneReads) {
    if (!read.final) continue;
    const state = stateOfRead(key, run, known, read);
    const responses = responsesOf(read.level, replicas);
    for (const write of promised) {
      if (write.returnedMs > read.invokedMs || left(write) + responses <= replicas) continue;
      const loss = state.lossOf(write);
      if (loss === undefined) continue;
      const message = `${attemptText(write)} was acknowledged by ${ackText(write)}, and ${attemptText(read)} ${loss}`;
      violations.push(violationOf(name, key, [write, read], read.returnedMs, message));
    }
  }
  if (key.conflictPolicy === 'last-write-wins') {
    const atEnd = [...states.values()].map(({ nodes, state }) => ({ nodes: nodes.join(', '), state }));
    violations.push(...lostToEarlierWrites(key, run, promised, atEnd));
  }
  return violations;
}

/** Checks every read too, because the next write hides such a loss from the final state. */
function lostToEarlierWrites(
  key: KeyHistory,
  run: RunHistory,
  writes: readonly DoneWrite[],
  atEnd: readonly { readonly nodes: string; readonly state: FinalState }[],
): readonly Violation[] {
  const known = knownVersions(key);
  const losses = lossesOfReplicas(key, run);
  const reads = known.doneReads.map((read) => ({ read, state: stateOfRead(key, run, known, read) }));
  const excused = new Set<number>();
  return writes.flatMap((write) => {
    const stored = { attempt: write, copies: copiesOf(key, write) };
    const laterReads = reads.filter(({ read }) => read.invokedMs >= write.returnedMs);
    for (const sight of [...laterReads, ...atEnd]) {
      const winners = sight.state.earlierWinnersOver(write);
      const [winner] = winners;
      if (winner === undefined || ('read' in sight && !mustSee(key, losses, stored, sight.read))) continue;
      const excuse = winners.map((earlier) => excuseForLosing(key, run, earlier, write)).find(Boolean);
      if (excuse !== undefined) {
        // A write counts once, even if several of its attempts have succeeded.
        isExempt(excuse, !excused.has(write.write));
        excused.add(write.write);
        return [];
      }
      const [where, evidence, atMs] =
        'read' in sight
          ? [attemptText(sight.read), [sight.read], sight.read.returnedMs]
          : [`the final state of ${sight.nodes}`, [], run.endedMs];
      const message = `${attemptText(write)} started after ${attemptText(winner)}, but ${where} has the earlier write, which got a later timestamp`;
      return [violationOf(name, key, [winner, write, ...evidence], atMs, message)];
    }
    return [];
  });
}

/** Returns how many copies of an acknowledged write, or hints for it, must remain at `untilMs`. */
export function copiesOrHintsKept(
  key: Pick<
    KeyHistory,
    'bucket' | 'key' | 'currentReplicas' | 'formerReplicas' | 'replicasLeast' | 'placements'
  >,
  run: Pick<RunHistory, 'memoryLosses'>,
  write: DoneWrite,
  untilMs: number,
): number {
  const { acked, hinted, coordinator } = write.outcome;
  const copies = copiesOf(key, write);
  const stored =
    acked > 0 ? copiesKept(key, lossesOfReplicas(key, run), { attempt: write, copies }, untilMs) : 0;
  if (hinted === 0) return stored;
  const lostDisks = new Set(
    run.memoryLosses
      .filter(({ atMs, lost }) => lost !== 'unsynced' && atMs >= write.invokedMs)
      .map(({ node }) => node),
  );
  return lostDisks.has(coordinator) ? stored : Math.max(stored, hinted - lostDisks.size);
}

function ackText(write: DoneWrite): string {
  const { dot, acked, synced, hinted } = write.outcome;
  const who = acked > 0 ? `${acked} replicas (${synced} fsynced)` : `${hinted} hints`;
  return `${who} as ${dot}`;
}

/** The versions of a key that one replica or read has at the end, and all versions that they superseded. */
class FinalState {
  readonly #key: KeyHistory;
  readonly #known: KnownVersions;
  readonly #context: SeenContext;
  readonly #held: ReadonlySet<DotName>;
  /** Writes that may have superseded a version without being observed. */
  readonly #unseen: readonly WriteAttempt[];
  readonly #superseded = new ClockFloor<true>();
  readonly #alive = new Set<number>();

  constructor(
    key: KeyHistory,
    run: RunHistory,
    known: KnownVersions,
    context: SeenContext,
    held: readonly DotName[],
  ) {
    this.#key = key;
    this.#known = known;
    this.#context = context;
    this.#held = new Set(held);
    this.#unseen = run.omniscient ? [] : known.unseen;
    if (key.conflictPolicy === 'siblings') this.#follow(held);
  }

  /** Describes how the write is missing, as a phrase that follows "the read". Returns `undefined` if it is not missing. */
  lossOf(write: DoneWrite): string | undefined {
    const dot = write.outcome.dot as DotName;
    if (!seenCovers(this.#context, dot))
      return `lacks it: its context ${clockText(this.#context.clock)} does not cover the dot`;
    if (this.#held.has(dot) || this.#unseen.some((other) => maySupersede(other, dot))) return undefined;
    if (this.#key.conflictPolicy === 'last-write-wins') return this.#overtaken(dot);
    if (this.#alive.has(write.write) || this.#superseded.sourceOf(dot, partsOf(dot)) !== undefined)
      return undefined;
    if (this.#isShownAsDuplicate(write)) return undefined;
    return `has a clock that covers it, but holds neither it nor a version that superseded it (it holds ${heldText(this.#held)})`;
  }

  /**
   * Returns the writes that the held versions with a later timestamp belong to, provided that all of them had finished before `write`
   * started. Otherwise, a concurrent or later write may have replaced it, and the result is empty.
   */
  earlierWinnersOver(write: DoneWrite): readonly DoneWrite[] {
    const { byDot, attemptsOf } = this.#known;
    const own = byDot.get(write.outcome.dot as DotName);
    if (own?.writtenAtMicros === undefined || this.#unseen.some((other) => maySupersede(other, own.dot)))
      return [];
    const winners: DoneWrite[] = [];
    for (const dot of this.#held) {
      const version = byDot.get(dot);
      if (version?.writtenAtMicros === undefined) return [];
      if (!isLater(version, own)) continue;
      const attempts = attemptsOf.get(version.write ?? -1) ?? [];
      const done = attempts.find((attempt): attempt is DoneWrite => attempt.outcome.kind === 'done');
      if (done === undefined || attempts.some((other) => leadMsOf(this.#key, other, write) <= 0)) return [];
      winners.push(done);
    }
    return winners;
  }

  /**
   * A read shows only one attempt of a retried write. Without a disk observer, nothing links a tombstone to an attempt whose response
   * was lost. Such a version may represent the write, but only if every replica still stores the acknowledged attempt.
   */
  #isShownAsDuplicate({ write, requestId, value, outcome }: DoneWrite): boolean {
    if (requestId === undefined || !this.#unseen.some((attempt) => attempt.write === write)) return false;
    const { replicas } = this.#key;
    const isStored =
      replicas.length > 0 &&
      replicas.every(({ versions }) => versions.some(({ dot }) => dot === outcome.dot));
    const shown = [...this.#held].flatMap((dot) => this.#known.byDot.get(dot) ?? []);
    return isStored && shown.some((version) => version.write === undefined && version.value === value);
  }

  /** Collects the versions that the held versions superseded, transitively. */
  #follow(held: readonly DotName[]): void {
    const { byDot, byWrite } = this.#known;
    const done = new Set<DotName>();
    const waiting: DotName[] = [...held];
    // Clocks don't record a context's individual dots, so an unobserved write may have superseded them.
    for (const { context } of this.#known.unseen) {
      for (const single of context?.dots ?? []) {
        this.#superseded.addDot(single, true);
        waiting.push(single);
      }
    }
    const actors = versionsByActor(byDot.values());
    const reached = new Map<string, number>();
    const enter = (dot: DotName): void => {
      if (!done.has(dot)) waiting.push(dot);
    };
    for (let dot = waiting.pop(); dot !== undefined; dot = waiting.pop()) {
      if (done.has(dot)) continue;
      done.add(dot);
      const version = byDot.get(dot);
      if (version === undefined) continue;
      if (version.write !== undefined && !this.#alive.has(version.write)) {
        this.#alive.add(version.write);
        for (const duplicate of byWrite.get(version.write) ?? []) enter(duplicate.dot);
      }
      this.#superseded.raise(version.clock, true);
      for (const single of [...version.dots, ...version.met]) {
        this.#superseded.addDot(single, true);
        enter(single);
      }
      for (const [replica, epoch, counter] of version.clock) {
        const actor = `${replica}/${epoch}`;
        const versions = actors.get(actor);
        if (versions === undefined) continue;
        let next = reached.get(actor) ?? 0;
        for (; next < versions.length && (versions[next] as KnownVersion).parts.counter <= counter; next++) {
          enter((versions[next] as KnownVersion).dot);
        }
        reached.set(actor, next);
      }
    }
  }

  #overtaken(dot: DotName): string | undefined {
    const { byDot } = this.#known;
    const write = byDot.get(dot);
    // The version appeared only in the write's response, so its timestamp is unknown.
    if (write?.writtenAtMicros === undefined && this.#held.size > 0) return undefined;
    for (const other of this.#held) {
      const version = byDot.get(other);
      if (write === undefined || version === undefined || isLater(version, write)) return undefined;
    }
    return `holds ${heldText(this.#held)}, which was written before it`;
  }
}

function stateOfRead(key: KeyHistory, run: RunHistory, known: KnownVersions, read: DoneRead): FinalState {
  const { versions } = read.outcome;
  const context = withCollected(key, read.outcome.context, read.returnedMs);
  const collected = collectedDots(key, read.returnedMs);
  if (versions.length > 0) {
    const held = [...versions.map((version) => version.dot), ...collected];
    return new FinalState(key, run, known, context, held);
  }
  // An absent key hides deletions and expired values, so the record may hold any of them that the context covers.
  const hidden: KnownVersion[] = [];
  for (const version of known.byDot.values()) {
    if (version.mayBeHidden && seenCovers(context, version.dot)) hidden.push(version);
  }
  const held = [...hidden.map((version) => version.dot), ...collected];
  return new FinalState(key, run, known, context, held);
}

/** Returns true if the write may have seen the dot, assuming that it was applied. */
function maySupersede({ causality, context }: WriteAttempt, dot: DotName): boolean {
  if (context !== undefined && causality === 'context') return seenCovers(context, dot);
  return causality !== 'add-sibling';
}

function versionsByActor(versions: Iterable<KnownVersion>): Map<string, KnownVersion[]> {
  const actors = new Map<string, KnownVersion[]>();
  for (const version of versions) {
    const actor = `${version.parts.replica}/${version.parts.epoch}`;
    const list = actors.get(actor);
    if (list === undefined) actors.set(actor, [version]);
    else list.push(version);
  }
  for (const list of actors.values()) list.sort((a, b) => a.parts.counter - b.parts.counter);
  return actors;
}

function isLater(a: KnownVersion, b: KnownVersion): boolean {
  const byTime = (a.writtenAtMicros ?? 0) - (b.writtenAtMicros ?? 0);
  if (byTime !== 0) return byTime > 0;
  const { replica, epoch, counter } = a.parts;
  return (replica - b.parts.replica || epoch - b.parts.epoch || counter - b.parts.counter) > 0;
}

/** Checks that neither a write's version nor its response covers more than the context that it sent (ADR 3). */
function checkContexts(key: KeyHistory, known: KnownVersions, violations: Violation[]): void {
  const reported = new Set<number>();
  for (const [write, versions] of known.byWrite) {
    const attempts = known.attemptsOf.get(write) ?? [];
    for (const { dot, clock } of versions) {
      const contexts = attempts.flatMap((attempt) => sightOf(key, attempt, dot) ?? []);
      if (contexts.length < attempts.length) continue;
      const allowed = contexts.some((context) => excessOf(clock, context) === undefined);
      if (allowed) continue;
      const [attempt] = attempts;
      if (attempt === undefined) continue;
      reported.add(write);
      const message = `${attemptText(attempt)} created ${dot} with the clock ${clockText(clock)}, which supersedes ${excessOf(clock, contexts[0] as SeenContext)}: its writer had not read that`;
      violations.push(violationOf(name, key, attempts, attempt.invokedMs, message));
    }
  }
  for (const write of known.doneWrites) {
    const { dot, context } = write.outcome;
    const sent = dot === undefined ? undefined : sightOf(key, write, dot);
    if (sent === undefined || dot === undefined || reported.has(write.write)) continue;
    const own = partsOf(dot);
    const before = counterIn(sent.clock, own.replica, own.epoch);
    const clock = context.clock.filter(
      (entry) =>
        entry[0] !== own.replica ||
        entry[1] !== own.epoch ||
        entry[2] !== own.counter ||
        before !== own.counter - 1,
    );
    const excess =
      excessOf(clock, sent) ?? context.dots.find((single) => single !== dot && !seenCovers(sent, single));
    if (excess === undefined) continue;
    const message = `${attemptText(write)} returned a context that covers ${excess}, which its writer had not read`;
    violations.push(violationOf(name, key, [write], write.returnedMs, message));
  }
}

/**
 * Returns what the writer declared it had seen, or `undefined` if it replaces whatever the coordinating replica holds. A context also
 * covers a settled tombstone, because reads may have stopped reporting it.
 */
function sightOf(key: KeyHistory, write: WriteAttempt, dot: DotName): SeenContext | undefined {
  const { causality, context, returnedMs } = write;
  if (causality === 'add-sibling') return nothingSeen;
  return causality === 'context' && context !== undefined
    ? withAged(key, context, dot, returnedMs)
    : undefined;
}

const nothingSeen: SeenContext = { clock: [], dots: [] };

/** Returns a dot that the clock covers but the context does not. */
function excessOf(clock: ClockEntries, context: SeenContext): DotName | undefined {
  for (const [replica, epoch, counter] of clock) {
    const parts = { replica, epoch, counter };
    if (!coversParts(context.clock, parts)) return `${replica}/${epoch}/${counter}`;
  }
  return undefined;
}

function clockText(clock: ClockEntries): string {
  return `{${clock.map((entry) => entry.join('/')).join(' ')}}`;
}

function heldText(held: ReadonlySet<DotName>): string {
  return held.size === 0 ? 'nothing' : [...held].join(', ');
}
