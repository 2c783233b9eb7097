/**
 * What a scan promises (docs/develop/scans.md, "Guarantees"): a key that had a value before the scan began, written at a level that meets the
 * scan's, and that nobody has deleted meanwhile, is a row, once. The rows of a group come in order, or in descending order if that was asked for. Rows are written into the history as reads at QUORUM, so the other checkers
 * look at what they say.
 *
 * A key may be missing where any attempt might have deleted the value: a deletion, or a lifetime, that was not over for certain when the value was
 * written. Where the last write wins, any of them at any time, because clocks differ.
 *
 * Not checked: keys whose values merge by themselves.
 */

import { groupOfText } from '../workload/key-text.ts';
import { attemptText, violationOf } from './attempt-text.ts';
import { copiesLeft, copiesOf, lossesOfReplicas, responsesOf } from './copies-left.ts';
import type { KeyHistory, RunHistory, Violation, WriteAttempt } from './history.ts';
import { type DoneWrite, knownVersions } from './known-versions.ts';

/** A scan at QUORUM that came to its end. */
export interface FinishedScan {
  readonly client: string;
  readonly bucket: string;
  readonly startedMs: number;
  readonly endedMs: number;
  readonly found: ReadonlySet<string>;
  /** The scan was of this group. `undefined`: of the whole bucket. */
  readonly group?: string | undefined;
}

/** Whether the key, as histories write it, was to be found. */
export function isScanned(
  { bucket, group }: Pick<FinishedScan, 'bucket' | 'group'>,
  key: { readonly bucket: string; readonly key: string },
): boolean {
  return key.bucket === bucket && (group === undefined || groupOfText(key.key) === group);
}

const name = 'scan-finds-all';

export function scanFindsAll(run: RunHistory, scans: readonly FinishedScan[]): readonly Violation[] {
  return run.keys.flatMap((key) =>
    scans
      .filter((scan) => isScanned(scan, key) && !scan.found.has(key.key))
      .flatMap((scan) => {
        const write = promisedWrite(key, run, scan);
        if (write === undefined) return [];
        const { client, startedMs, endedMs } = scan;
        const message = `${attemptText(write)} is no row of the scan by ${client} from ${startedMs} ms to ${endedMs} ms`;
        return [violationOf(name, key, [write], endedMs, message)];
      }),
  );
}

/** A write for which the key has to be a row. */
function promisedWrite(key: KeyHistory, run: RunHistory, scan: FinishedScan): DoneWrite | undefined {
  const { doneWrites, writes, byDot } = knownVersions(key);
  const replicas = key.homes.length;
  const losses = lossesOfReplicas(key, run);
  const deadly = writes.filter(
    ({ outcome, action, ttlMs, invokedMs }) =>
      outcome.kind !== 'not-applied' &&
      (action !== 'put' || ttlMs !== undefined) &&
      invokedMs <= scan.endedMs,
  );
  return doneWrites.find((write) => {
    const { dot } = write.outcome;
    if (write.action !== 'put' || write.returnedMs > scan.startedMs || dot === undefined) return false;
    // An answer to a repeated write is about the version that an earlier attempt made.
    const attempts = writes.filter((other) => other.write === write.write);
    const begunMs = Math.min(...attempts.map(({ invokedMs }) => invokedMs));
    if (byDot.get(dot)?.mayBeHidden === true || deadly.some((other) => mayEnd(key, other, begunMs)))
      return false;
    const left = copiesLeft(losses, replicas, copiesOf(key, write), write.invokedMs, scan.endedMs);
    return left + responsesOf('quorum', replicas) > replicas;
  });
}

/** Whether a value whose first attempt began then may be gone because of the other attempt. */
function mayEnd({ conflictPolicy }: KeyHistory, other: WriteAttempt, begunMs: number): boolean {
  if (conflictPolicy === 'last-write-wins') return true;
  return other.outcome.kind !== 'done' || other.returnedMs >= begunMs;
}

/** Rows that came again, though the scan went on behind them each time, and rows of a group that came in the wrong order. */
export class RowsOnce {
  readonly violations: Violation[] = [];
  readonly #found = new Set<string>();
  readonly #reverse: boolean;
  readonly #group: string | undefined;
  #last: string | undefined;

  /** `group`: all rows are of this one. */
  constructor({
    group,
    reverse = false,
  }: { readonly group?: string | undefined; readonly reverse?: boolean } = {}) {
    this.#group = group;
    this.#reverse = reverse;
  }

  get found(): ReadonlySet<string> {
    return this.#found;
  }

  add(
    client: string,
    { bucket, key }: { readonly bucket: string; readonly key: string },
    atMs: number,
  ): void {
    if (this.#found.has(key)) {
      const message = `a scan by ${client} has this row twice`;
      this.violations.push({ checker: name, message, bucket, key, attempts: [], atMs });
    }
    if (this.#group !== undefined && this.#last !== undefined && key > this.#last === this.#reverse) {
      const message = `a scan by ${client} has this row behind ${this.#last}`;
      this.violations.push({ checker: name, message, bucket, key, attempts: [], atMs });
    }
    this.#last = key;
    this.#found.add(key);
  }
}
