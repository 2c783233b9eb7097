/**
 * Checks the scan guarantees (docs/guarantees.md). A scan returns a key exactly once if the key was written before
 * the scan at an intersecting level and was not deleted. With a delimiter, its folder takes its place. Rows arrive in order. Rows are recorded as
 * QUORUM reads, so the other checkers verify their contents.
 *
 * A key may be missing if a delete or a write with a TTL had not definitely finished when the value was written. Under
 * last-write-wins, an earlier one may also have won by its timestamp, but only if the put couldn't be stamped again (`timestamp-order.ts`).
 *
 * Not checked: CRDT keys.
 */

import { groupOfText, recordKeyOfText } from '../workload/key-text.ts';
import { attemptText, violationOf } from './attempt-text.ts';
import { copiesOf, lossesOfReplicas } from './copies-left.ts';
import { type ExemptionName, withExemptions } from './exemptions.ts';
import type { KeyHistory, RunHistory, Violation, WriteAttempt } from './history.ts';
import { type DoneWrite, knownVersions } from './known-versions.ts';
import { despiteLosses } from './lost-data.ts';
import { mustSee, type Request } from './regional-quorums.ts';
import { excuseForLosing, leadMsOf, timestampExemptions } from './timestamp-order.ts';

/** A completed scan. */
export interface FinishedScan {
  readonly client: string;
  readonly bucket: string;
  readonly startedMs: number;
  readonly endedMs: number;
  readonly found: ReadonlySet<string>;
  /** Defaults to QUORUM. */
  readonly request?: Request | undefined;
  /** The scanned group, or `undefined` for the whole bucket. */
  readonly group?: string | undefined;
  readonly delimiter?: string | undefined;
}

/** Returns the row that stands for a key: the key itself, or its folder. */
export function rowOf({ group, delimiter }: Pick<FinishedScan, 'group' | 'delimiter'>, key: string): string {
  if (delimiter === undefined) return key;
  const start = key.indexOf(':') + 1;
  if (group === undefined && start > 0) return key.slice(0, start);
  const at = key.indexOf(delimiter, start);
  return at < 0 ? key : key.slice(0, at + delimiter.length);
}

/** Returns true if the key is within the scan's range. */
export function isScanned(
  { bucket, group }: Pick<FinishedScan, 'bucket' | 'group'>,
  key: { readonly bucket: string; readonly key: string },
): boolean {
  return key.bucket === bucket && (group === undefined || groupOfText(key.key) === group);
}

const name = 'scan-finds-all';

export function scanFindsAll(run: RunHistory, scans: readonly FinishedScan[]): readonly Violation[] {
  return run.keys.flatMap((key) => {
    const missing = scans.filter((scan) => isScanned(scan, key) && !scan.found.has(rowOf(scan, key.key)));
    return withExemptions(key.conflictPolicy === 'last-write-wins' ? timestampExemptions : [], (allowed) =>
      despiteLosses(key, run, (_, assumed) =>
        missing.flatMap((scan) => {
          const write = promisedWrite(key, assumed, scan, allowed);
          if (write === undefined) return [];
          const { client, startedMs, endedMs } = scan;
          const message = `${attemptText(write)} is missing from the scan by ${client} from ${startedMs} ms to ${endedMs} ms`;
          return [violationOf(name, key, [write], endedMs, message)];
        }),
      ),
    );
  });
}

/** Returns a write that requires the scan to return the key. */
function promisedWrite(
  key: KeyHistory,
  run: RunHistory,
  scan: FinishedScan,
  allowed: ReadonlySet<ExemptionName | undefined>,
): DoneWrite | undefined {
  const { doneWrites, writes, byDot } = knownVersions(key);
  const losses = lossesOfReplicas(key, run);
  const skewMs = 2 * (run.wallClocks?.errorMsMax ?? Number.POSITIVE_INFINITY);
  const deadly = writes.filter(
    ({ outcome, action, ttlMs, invokedMs }) =>
      outcome.kind !== 'not-applied' &&
      (action !== 'put' || ttlMs !== undefined) &&
      invokedMs <= scan.endedMs,
  );
  return doneWrites.find((write) => {
    const { dot } = write.outcome;
    if (write.action !== 'put' || write.returnedMs > scan.startedMs || dot === undefined) return false;
    const mayHaveWon = (other: WriteAttempt): boolean => {
      const leadMs = leadMsOf(key, other, write);
      // An attempt that has ended and wasn't rejected has succeeded.
      return (
        leadMs <= 0 || (leadMs <= skewMs && allowed.has(excuseForLosing(key, run, other as DoneWrite, write)))
      );
    };
    if (byDot.get(dot)?.mayBeHidden === true || deadly.some(mayHaveWon)) return false;
    const read = { level: 'quorum', ...scan.request, returnedMs: scan.endedMs } as const;
    return mustSee(key, losses, { attempt: write, copies: copiesOf(key, write) }, read);
  });
}

interface RowOrder extends Pick<FinishedScan, 'group' | 'delimiter'> {
  readonly reverse?: boolean;
  /** By default, only the rows of a group must be sorted, as in a cluster that hasn't been upgraded. */
  readonly isSorted?: boolean;
}

/** Detects duplicate rows in a resumed scan, rows that are out of order, and keys in place of their folder. */
export class RowsOnce {
  readonly violations: Violation[] = [];
  readonly #found = new Set<string>();
  readonly #scan: RowOrder;
  #last: string | undefined;

  constructor(scan: RowOrder = {}) {
    this.#scan = scan;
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
      const message = `a scan by ${client} returned this row twice`;
      this.violations.push({ checker: name, message, bucket, key, attempts: [], atMs });
    }
    if (rowOf(this.#scan, key) !== key) {
      const message = `a scan by ${client} returned this key instead of its folder`;
      this.violations.push({ checker: name, message, bucket, key, attempts: [], atMs });
    }
    const { group, reverse = false, isSorted = group !== undefined } = this.#scan;
    const isAbove = (last: string): boolean =>
      Buffer.compare(recordKeyOfText(bucket, key), recordKeyOfText(bucket, last)) > 0;
    if (isSorted && this.#last !== undefined && isAbove(this.#last) === reverse) {
      const message = `a scan by ${client} returned this row after ${this.#last}`;
      this.violations.push({ checker: name, message, bucket, key, attempts: [], atMs });
    }
    this.#last = key;
    this.#found.add(key);
  }
}
