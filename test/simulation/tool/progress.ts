/** Reports a campaign's progress. A terminal gets one line that updates in place, and a pipe gets periodic lines. */

import { type ExemptionCounts, type ExemptionName, noUses, usesText } from '../../checkers/exemptions.ts';
import { noWatchCounts, type WatchCounts } from '../../checkers/watch-tells-in-time.ts';
import type { PlanProfile } from '../plan/seed-plan.ts';
import type { JournalCounts, LockCounts } from '../seed-result.ts';
import type { SeedReport } from './seed-process.ts';

export interface Totals {
  seeds: number;
  failed: number;
  operations: number;
  acknowledged: number;
  unknown: number;
  faults: number;
  restarts: number;
  hintsDelivered: number;
  comparisons: number;
  keysRepaired: number;
  collected: number;
  /** The number of seeds that compacted vector clocks. */
  closing: number;
  readonly journal: JournalCounts;
  readonly locks: LockCounts;
  readonly watches: WatchCounts;
  readonly exemptions: ExemptionCounts;
  events: number;
  virtualMs: number;
  cpuMs: number;
  readonly profiles: Map<PlanProfile, ProfileTotals>;
  /** The number of seeds for each item of `SeedResult.coverage`. */
  readonly coverage: Record<string, number>;
}

export interface ProfileTotals {
  seeds: number;
  failed: number;
  /** The number of seeds that collected a tombstone. */
  collecting: number;
}

export function noTotals(): Totals {
  return {
    seeds: 0,
    failed: 0,
    operations: 0,
    acknowledged: 0,
    unknown: 0,
    faults: 0,
    restarts: 0,
    hintsDelivered: 0,
    comparisons: 0,
    keysRepaired: 0,
    collected: 0,
    closing: 0,
    journal: { commits: 0, keysOnBothPaths: 0, redone: 0, dropped: 0 },
    locks: { acquired: 0, queued: 0, abandoned: 0, orderedPairs: 0 },
    watches: noWatchCounts(),
    exemptions: noUses(),
    events: 0,
    virtualMs: 0,
    cpuMs: 0,
    profiles: new Map(),
    coverage: {},
  };
}

export function addReport(
  totals: Totals,
  { profile, counts, violations, crash, virtualMs, cpuMs, coverage = [] }: SeedReport,
): void {
  const hasFailed = violations.length > 0 || crash !== undefined;
  totals.seeds++;
  if (hasFailed) totals.failed++;
  if (profile !== undefined) {
    const ofProfile = totals.profiles.get(profile) ?? { seeds: 0, failed: 0, collecting: 0 };
    totals.profiles.set(profile, ofProfile);
    ofProfile.seeds++;
    if (hasFailed) ofProfile.failed++;
    if (counts.collected > 0) ofProfile.collecting++;
  }
  for (const item of coverage) totals.coverage[item] = (totals.coverage[item] ?? 0) + 1;
  totals.operations += counts.operations;
  totals.acknowledged += counts.acknowledged;
  totals.unknown += counts.unknown;
  totals.faults += counts.faults;
  totals.restarts += counts.restarts;
  totals.hintsDelivered += counts.hintsDelivered;
  totals.comparisons += counts.comparisons;
  totals.keysRepaired += counts.keysRepaired;
  totals.collected += counts.collected;
  if (counts.keysClosed > 0) totals.closing++;
  for (const [name, count] of Object.entries(counts.journal ?? {}))
    totals.journal[name as keyof JournalCounts] += count;
  for (const [name, count] of Object.entries(counts.locks ?? {}))
    totals.locks[name as keyof LockCounts] += count;
  for (const [name, count] of Object.entries(counts.watches ?? {}))
    totals.watches[name as keyof WatchCounts] += count;
  for (const [name, count] of Object.entries(counts.exemptions ?? {}))
    totals.exemptions[name as ExemptionName] += count;
  totals.events += counts.events;
  totals.virtualMs += virtualMs;
  totals.cpuMs += cpuMs;
}

/** `312/1,000 seeds, 0 failed | 2.1 seeds/s, 1,240 operations/s, 98,000 events/s | 5 min 28 s left` */
export function progressLine(totals: Totals, all: number, elapsedMs: number): string {
  const rate = (count: number): number => (elapsedMs > 0 ? (count * 1000) / elapsedMs : 0);
  const leftMs = totals.seeds > 0 ? (elapsedMs / totals.seeds) * (all - totals.seeds) : undefined;
  return [
    `${grouped(totals.seeds)}/${grouped(all)} seeds, ${totals.failed} failed`,
    `${rate(totals.seeds).toFixed(1)} seeds/s, ${grouped(rate(totals.operations))} operations/s, ${grouped(rate(totals.events))} events/s`,
    leftMs === undefined ? 'no seed has finished yet' : `${duration(leftMs)} left`,
  ].join(' | ');
}

/** Summarizes a finished campaign. */
export function summary(totals: Totals, elapsedMs: number): string {
  const seconds = Math.max(elapsedMs, 1) / 1000;
  const per1000 = totals.operations > 0 ? totals.cpuMs / totals.operations : 0;
  return [
    `${grouped(totals.seeds)} seeds, ${totals.failed} failed: ${grouped(totals.operations)} operations ` +
      `(${grouped(totals.acknowledged)} writes acknowledged, ${grouped(totals.unknown)} unknown), ` +
      `${grouped(totals.faults)} faults, ${grouped(totals.restarts)} restarts`,
    `${duration(totals.virtualMs)} of virtual time in ${duration(elapsedMs)}: ` +
      `${(totals.seeds / seconds).toFixed(1)} seeds/s, ${grouped(totals.events / seconds)} events/s, ` +
      `${per1000.toFixed(2)} s of CPU time per 1,000 operations`,
    `${grouped(totals.hintsDelivered)} hints replayed, ${grouped(totals.comparisons)} anti-entropy exchanges, ` +
      `${grouped(totals.keysRepaired)} keys repaired, ${grouped(totals.collected)} tombstones collected, ` +
      `clocks compacted in ${grouped(totals.closing)} seeds`,
    journalText(totals.journal),
    locksText(totals.locks),
    watchesText(totals.watches),
    profilesText(totals.profiles),
    Object.entries(totals.coverage)
      .sort(([, a], [, b]) => b - a)
      .map(([item, seeds]) => `${item} ${grouped(seeds)}`)
      .join(', '),
    usesText(totals.exemptions),
  ]
    .filter((line) => line !== '')
    .join('\n');
}

function locksText({ acquired, queued, abandoned, orderedPairs }: LockCounts): string {
  if (acquired === 0) return '';
  return (
    `${grouped(acquired)} locks acquired (${grouped(queued)} from the queue), ${grouped(abandoned)} waits abandoned, ` +
    `order checked for ${grouped(orderedPairs)} pairs of waiters`
  );
}

function watchesText({ changes, syncs, degradedChanges, degradedSyncs }: WatchCounts): string {
  if (changes + syncs === 0) return '';
  return (
    `watch deadlines checked for ${grouped(changes)} changes (${grouped(degradedChanges)} during an outage) ` +
    `and ${grouped(syncs)} syncs (${grouped(degradedSyncs)} during an outage)`
  );
}

function journalText({ commits, keysOnBothPaths, redone, dropped }: JournalCounts): string {
  if (commits === 0) return '';
  return (
    `${grouped(commits)} transactions journaled, ${grouped(keysOnBothPaths)} keys on both commit paths, ` +
    `${grouped(redone + dropped)} entries recovered (${grouped(redone)} redone, ${grouped(dropped)} dropped)`
  );
}

/** `mixed 44, deletes 16 (1 failed, 15 collected), crash 5` */
function profilesText(profiles: Totals['profiles']): string {
  const bySize = [...profiles].sort(([, a], [, b]) => b.seeds - a.seeds);
  return bySize
    .map(([profile, { seeds, failed, collecting }]) => {
      const notes = [
        failed === 0 ? '' : `${failed} failed`,
        collecting === 0 ? '' : `${collecting} collected`,
      ];
      const reported = notes.filter((note) => note !== '');
      return `${profile} ${grouped(seeds)}${reported.length === 0 ? '' : ` (${reported.join(', ')})`}`;
    })
    .join(', ');
}

/** `1,234,568` */
export function grouped(number: number): string {
  return Math.round(number)
    .toString()
    .replace(/\B(?=(\d{3})+(?!\d))/g, ',');
}

/** `850 ms`, `12.3 s`, `5 min 28 s`, `2 h 5 min` */
export function duration(ms: number): string {
  if (ms < 1000) return `${Math.round(ms)} ms`;
  const seconds = ms / 1000;
  if (seconds < 60) return `${seconds.toFixed(1)} s`;
  const whole = Math.round(seconds);
  if (whole < 3600) return `${Math.floor(whole / 60)} min ${whole % 60} s`;
  return `${Math.floor(whole / 3600)} h ${Math.floor((whole % 3600) / 60)} min`;
}

export interface ProgressOutput {
  readonly isTTY?: boolean;
  readonly columns?: number;
  write(text: string): unknown;
}

/** The update intervals for a pipe and a terminal. */
const pipeMs = 5000;
const terminalMs = 200;

/** Writes the progress line. Call `clear` before printing anything else. */
export class Progress {
  readonly #output: ProgressOutput;
  #dueMs = 0;
  #shown = false;

  constructor(output: ProgressOutput) {
    this.#output = output;
  }

  /** Writes `line()` if an update is due. */
  show(nowMs: number, line: () => string): void {
    if (nowMs < this.#dueMs) return;
    const isTerminal = this.#output.isTTY === true;
    if (isTerminal) {
      this.#output.write(`\r\x1b[K${line().slice(0, (this.#output.columns ?? 80) - 1)}`);
      this.#shown = true;
    } else if (this.#dueMs > 0) {
      // Skip the first update, when nothing has happened yet.
      this.#output.write(`${line()}\n`);
    }
    this.#dueMs = nowMs + (isTerminal ? terminalMs : pipeMs);
  }

  clear(): void {
    if (this.#shown) this.#output.write('\r\x1b[K');
    this.#shown = false;
    if (this.#output.isTTY === true) this.#dueMs = 0;
  }
}
