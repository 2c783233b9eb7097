/**
 * Checks what quorum reads of a key's history return:
 *
 * - Every entry comes from a write that may have been applied, and names that write's author. No request has more entries than it may
 *   store, so a retried revert doesn't undo itself.
 * - Every acknowledged write has an entry, unless enough other writes or a purge may have followed it.
 * - No value returns after a purge that followed it, unless a revert had read it before that purge ended.
 * - An acknowledged put stays current as long as only reverts follow it that haven't seen it.
 *
 * It doesn't check the times or the order of the entries, and assumes that no entry reaches `history_ms`.
 */

import type { Violation } from './history.ts';

export interface PastRequest {
  readonly kind: 'put' | 'delete' | 'purge' | 'revert';
  readonly author: string;
  /** The unique value of a put, or the value that a revert is known to have restored. */
  value?: string | undefined;
  readonly sentMs: number;
  /** When an attempt was first acknowledged, or infinite. */
  acknowledgedMs: number;
  /** When the last attempt returned. It is infinite if one of them has an unknown outcome. */
  endedMs: number;
  /** False if every attempt was rejected or changed nothing. */
  mayBeApplied: boolean;
  /** True for a revert that may restore several siblings. */
  readonly mayWriteMany?: boolean;
  /** The only values that a revert may replace. Default: any. */
  readonly seen?: readonly string[];
}

export interface ShownEntry {
  /** Undefined for a deletion. */
  readonly value: string | undefined;
  readonly author: string;
  readonly isCurrent: boolean;
}

export interface HistoryRead {
  readonly sentMs: number;
  readonly returnedMs: number;
  readonly entries: readonly ShownEntry[];
}

export interface KeyPast {
  readonly bucket: string;
  readonly key: string;
  readonly requests: PastRequest[];
  readonly reads: HistoryRead[];
}

interface HistoryRules {
  /** The bucket's setting `history`. */
  readonly limit: number;
  /** Entries are ordered by their timestamps, so a write can be older than one that ended up to this long before it. */
  readonly skewMs: number;
  /** Called for each problem that lost disks can cause. They never excuse an invented value or a false author. */
  readonly isLossExcused?: () => boolean;
}

export function historyTellsWrites(
  { bucket, key, requests, reads }: KeyPast,
  rules: HistoryRules,
): Violation[] {
  return reads.flatMap((read) => {
    const applied = requests.filter(({ mayBeApplied, sentMs }) => mayBeApplied && sentMs <= read.returnedMs);
    const shown = read.entries.map(entryText).join(', ');
    const losses = [
      ...repeated(read, applied),
      ...missing(read, applied, rules),
      ...unpurged(read, applied),
      ...overwritten(read, applied),
    ].filter(() => rules.isLossExcused?.() !== true);
    return [...invented(read, applied), ...losses].map((problem) => ({
      checker: 'history-tells-writes',
      message: `${problem}. The read from ${read.sentMs} ms returned: ${shown}`,
      bucket,
      key,
      attempts: [],
      atMs: read.returnedMs,
    }));
  });
}

function invented({ entries }: HistoryRead, applied: readonly PastRequest[]): string[] {
  return entries.flatMap((entry) => {
    const { value } = entry;
    if (value !== undefined && !applied.some((request) => request.kind === 'put' && request.value === value))
      return `no put that may have been applied stored ${value}`;
    return applied.some((request) => explains(request, entry))
      ? []
      : `no write explains the entry ${entryText(entry)}`;
  });
}

function explains({ kind, author, value }: PastRequest, entry: ShownEntry): boolean {
  return author === entry.author && (kind === 'revert' || value === entry.value);
}

function repeated({ entries }: HistoryRead, applied: readonly PastRequest[]): string[] {
  const problems: string[] = [];
  for (const [author, own] of Map.groupBy(entries, (entry) => entry.author)) {
    const requests = applied.filter((request) => request.author === author);
    if (requests.some(({ mayWriteMany }) => mayWriteMany)) continue;
    // A revert can explain any entry, so it takes only what the other requests leave.
    const unused = requests.toSorted((a, b) => Number(a.kind === 'revert') - Number(b.kind === 'revert'));
    for (const entry of own) {
      const at = unused.findIndex((request) => explains(request, entry));
      if (at >= 0) unused.splice(at, 1);
      else if (requests.some((request) => explains(request, entry)))
        problems.push(`no write explains the entry ${entryText(entry)}`);
    }
  }
  return problems;
}

function missing(
  read: HistoryRead,
  applied: readonly PastRequest[],
  { limit, skewMs }: HistoryRules,
): string[] {
  const unused = [...read.entries];
  return applied.flatMap((request) => {
    if (request.acknowledgedMs >= read.sentMs) return [];
    const later = applied.filter((other) => other !== request && other.endedMs + skewMs >= request.sentMs);
    if (later.length >= limit || later.some(({ kind, mayWriteMany }) => kind === 'purge' || mayWriteMany))
      return [];
    const isAnyValue = request.kind === 'revert' && request.value === undefined;
    const at = unused.findIndex(
      ({ author, value }) => author === request.author && (isAnyValue || value === request.value),
    );
    if (at < 0) return `the acknowledged ${requestText(request)} is missing`;
    if (!isAnyValue) unused.splice(at, 1);
    return [];
  });
}

function unpurged({ sentMs, entries }: HistoryRead, applied: readonly PastRequest[]): string[] {
  return applied.flatMap((purge) => {
    if (purge.kind !== 'purge' || purge.acknowledgedMs >= sentMs) return [];
    const isRacing = (other: PastRequest): boolean =>
      other.sentMs <= purge.acknowledgedMs && other.endedMs >= purge.sentMs;
    if (applied.some((other) => other.kind === 'revert' && isRacing(other))) return [];
    return applied
      .filter(
        (put) =>
          put.kind === 'put' &&
          put.endedMs < purge.sentMs &&
          entries.some(({ value }) => value === put.value),
      )
      .map(({ value }) => `${value} has returned after the ${requestText(purge)}`);
  });
}

function overwritten({ sentMs, entries }: HistoryRead, applied: readonly PastRequest[]): string[] {
  return applied.flatMap((put) => {
    if (put.kind !== 'put' || put.acknowledgedMs >= sentMs) return [];
    const mayReplace = (other: PastRequest): boolean =>
      other !== put && other.endedMs >= put.sentMs && other.seen?.includes(put.value as string) !== false;
    if (applied.some(mayReplace) || entries.some(({ value, isCurrent }) => isCurrent && value === put.value))
      return [];
    return `the ${requestText(put)} is not current, although no write that saw it has followed`;
  });
}

function entryText({ value, author, isCurrent }: ShownEntry): string {
  return `${value ?? 'a deletion'} by ${author || 'nobody'}${isCurrent ? ' (current)' : ''}`;
}

function requestText({ kind, value, author, sentMs }: PastRequest): string {
  return `${kind}${value === undefined ? '' : ` of ${value}`} by ${author} from ${sentMs} ms`;
}
