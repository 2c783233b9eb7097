/**
 * Guarantee 6 (docs/guarantees.md): a dot always identifies the same value (docs/internals/causality.md, "Dots, actors
 * and epochs").
 *
 * A dot has the same value, clock, timestamp and expiry time on every disk and in every response. The dot returned for a write
 * belongs to that logical write alone and carries its value. Epochs and counters start at 1, and no version's clock covers its own
 * dot (ADR 3).
 *
 * There is one exception. A version that was lost in a power failure before it was fsynced or sent anywhere may have its dot
 * reused. So if the observer saw several versions with one dot, it ignores those that no other node stored and whose node lost
 * unsynced data before the last of them. A version that a client saw is always checked.
 *
 * Not checked: gaps in counters. An epoch opened on receiving a record starts at counter 1, which no version carries.
 */

import { attemptText, violationOf } from './attempt-text.ts';
import { coversParts, partsOf } from './clock-floor.ts';
import { closedAnywhere } from './closed-epochs.ts';
import {
  type ClockEntries,
  clockCovers,
  type DotName,
  type KeyHistory,
  type ReadAttempt,
  type RunHistory,
  type SeenVersion,
  type Violation,
  type WitnessedVersion,
} from './history.ts';
import { type DoneWrite, knownVersions } from './known-versions.ts';

const name = 'dot-names-one-value';

interface Showing {
  readonly version: SeenVersion;
  readonly where: string;
  readonly read: ReadAttempt | undefined;
  readonly fingerprint: number | undefined;
}

export function dotNamesOneValue(key: KeyHistory, run: RunHistory): readonly Violation[] {
  const violations: Violation[] = [];
  const { doneReads, doneWrites } = knownVersions(key);
  const writers = new Map<DotName, DoneWrite>();
  for (const write of doneWrites) {
    const { dot } = write.outcome;
    if (dot === undefined) continue;
    const other = writers.get(dot);
    if (other === undefined) writers.set(dot, write);
    else if (other.write !== write.write) {
      const message = `${attemptText(other)} and ${attemptText(write)} both returned the dot ${dot}`;
      violations.push(violationOf(name, key, [other, write], write.returnedMs, message));
    }
  }

  // A version's clock omits epochs that have since been compacted.
  const closed = closedAnywhere(key);
  const open = (clock: ClockEntries): ClockEntries =>
    closed.length === 0 ? clock : clock.filter((entry) => !clockCovers(closed, entry.join('/') as DotName));
  const shown = new Map<DotName, Showing>();
  const bad = new Set<DotName>();
  const poll = (
    version: SeenVersion,
    where: () => string,
    atMs: number,
    read?: ReadAttempt,
    fingerprint?: number,
  ): void => {
    const { dot } = version;
    const first = shown.get(dot);
    const problem =
      first === undefined
        ? (structureProblem(version) ?? writerProblem(version, writers.get(dot)))
        : differenceOf(first, version, fingerprint, open, knownVersions(key).touched);
    // Keep the most informative sighting. Only the observer sees fingerprints, and readers see a value only until it expires.
    if (first === undefined || (first.version.value === undefined && version.value !== undefined)) {
      if (first !== undefined && !bad.has(dot)) {
        const late = writerProblem(version, writers.get(dot));
        if (late !== undefined) {
          report(dot, `${where()}: ${late}`, atMs, [read, writers.get(dot)]);
          return;
        }
      }
      shown.set(dot, { version, where: where(), read, fingerprint: fingerprint ?? first?.fingerprint });
    }
    if (problem === undefined || bad.has(dot)) return;
    const before = first === undefined ? '' : `, and ${first.where} another`;
    report(dot, `${where()}: ${problem}${before}`, atMs, [first?.read, read, writers.get(dot)]);
  };
  const report = (
    dot: DotName,
    message: string,
    atMs: number,
    attempts: readonly (ReadAttempt | DoneWrite | undefined)[],
  ): void => {
    bad.add(dot);
    const involved = attempts.filter((attempt) => attempt !== undefined);
    violations.push(violationOf(name, key, involved, atMs, `${dot}: ${message}`));
  };
  for (const version of witnessesThatCount(key, run)) {
    poll(
      version,
      () => `${version.node} stored one version at ${version.atMs} ms`,
      version.atMs,
      undefined,
      version.fingerprint,
    );
  }
  for (const read of doneReads) {
    for (const version of read.outcome.versions)
      poll(version, () => `${attemptText(read)} shows one version`, read.returnedMs, read);
  }
  for (const { node, versions } of key.replicas) {
    for (const version of versions) poll(version, () => `${node} holds one version at the end`, run.endedMs);
  }
  return violations;
}

/** Filters out versions that only the observer saw before a power failure destroyed them. */
function witnessesThatCount(
  { witnessed }: KeyHistory,
  { memoryLosses }: RunHistory,
): readonly WitnessedVersion[] {
  const losses = memoryLosses.filter((loss) => loss.lost === 'unsynced');
  if (losses.length === 0) return witnessed;
  const lastOf = new Map<DotName, WitnessedVersion>();
  for (const version of witnessed) {
    const last = lastOf.get(version.dot);
    if (last === undefined || last.atMs <= version.atMs) lastOf.set(version.dot, version);
  }
  return witnessed.filter(({ dot, node, atMs, alsoStoredBy }) => {
    if (alsoStoredBy !== undefined) return true;
    const nextMs = (lastOf.get(dot) as WitnessedVersion).atMs;
    return !losses.some((loss) => loss.node === node && loss.atMs >= atMs && loss.atMs <= nextMs);
  });
}

function structureProblem({ dot, clock }: SeenVersion): string | undefined {
  const parts = partsOf(dot);
  const { replica, epoch, counter } = parts;
  if (!(Number.isSafeInteger(replica) && isCount(epoch) && isCount(counter))) return 'the dot is invalid';
  if (coversParts(clock, parts)) return 'its clock covers its own dot';
  if (!clock.every((entry) => isCount(entry[1]) && isCount(entry[2])))
    return 'its clock has an invalid entry';
  return undefined;
}

function isCount(number: number): boolean {
  return Number.isSafeInteger(number) && number >= 1;
}

function writerProblem(
  { value, expiresAtMicros }: SeenVersion,
  writer: DoneWrite | undefined,
): string | undefined {
  if (writer === undefined) return undefined;
  const text = attemptText(writer);
  if (writer.action === 'touch') return `it is the dot of ${text}, which must not create a version`;
  if (value !== undefined && value !== writer.value)
    return `its value is "${value}", but it is the dot of ${text}`;
  const isDeletion = value === undefined && expiresAtMicros === undefined;
  if (isDeletion && writer.value !== undefined) return `it is a deletion, but it is the dot of ${text}`;
  return undefined;
}

function differenceOf(
  first: Showing,
  { value, clock, writtenAtMicros, expiresAtMicros }: SeenVersion,
  fingerprint: number | undefined,
  open: (clock: ClockEntries) => ClockEntries,
  isTouched: boolean,
): string | undefined {
  const { version } = first;
  if (first.fingerprint !== undefined && fingerprint !== undefined && first.fingerprint !== fingerprint) {
    return `fingerprints ${first.fingerprint} and ${fingerprint} under one dot`;
  }
  if (!isTouched && version.expiresAtMicros !== expiresAtMicros)
    return `expiry times ${version.expiresAtMicros} and ${expiresAtMicros} under one dot`;
  // A value with a TTL may have expired for only one of the readers.
  const comparable =
    (expiresAtMicros ?? version.expiresAtMicros) === undefined ||
    (version.value !== undefined && value !== undefined);
  if (comparable && version.value !== value)
    return `values "${version.value ?? 'deletion'}" and "${value ?? 'deletion'}" under one dot`;
  if (version.writtenAtMicros !== writtenAtMicros)
    return `written at ${version.writtenAtMicros} and ${writtenAtMicros} under one dot`;
  if (!sameClock(open(version.clock), open(clock))) return 'two clocks under one dot';
  return undefined;
}

/** Clocks are canonical, so they can be compared entry by entry. */
function sameClock(a: ClockEntries, b: ClockEntries): boolean {
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i++) {
    const x = a[i] as ClockEntries[number];
    const y = b[i] as ClockEntries[number];
    if (x[0] !== y[0] || x[1] !== y[1] || x[2] !== y[2]) return false;
  }
  return true;
}
