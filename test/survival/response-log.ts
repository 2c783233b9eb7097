/** What clients of a steady load heard and when, and what it says about any time of the run. */

import { longestGapMs } from '../support/clusters/availability-probe.ts';

/** Crosses a process boundary, so it is plain data. Times are milliseconds since 1970, in the order of the answers. */
export interface ResponseLog {
  readonly endedMs: Float64Array;
  /** From when an operation was due to its answer: what held it up is in it, wherever that was. */
  readonly tookMs: Float32Array;
  /** 1: a write. 0: a read. */
  readonly isWrite: Uint8Array;
  readonly failures: readonly FailedCall[];
}

export interface FailedCall {
  readonly atMs: number;
  /** A gRPC status code, or what happened to the connection. */
  readonly why: string;
}

export interface Span {
  readonly fromMs: number;
  readonly untilMs: number;
}

/** What clients noticed in one span of time. */
export interface Noticed {
  readonly operations: number;
  readonly readP99Ms: number;
  readonly writeP99Ms: number;
  /** The longest time in which no operation at all was answered. */
  readonly longestGapMs: number;
  readonly failed: number;
}

/** Operations count by when they were due: those that a stall held up until after the span belong to it. */
export function noticedIn({ endedMs, tookMs, isWrite, failures }: ResponseLog, span: Span): Noticed {
  const { fromMs, untilMs } = span;
  const latencies: readonly [reads: number[], writes: number[]] = [[], []];
  const respondedMs: number[] = [];
  for (const [index, atMs] of endedMs.entries()) {
    const took = tookMs[index] as number;
    if (atMs >= fromMs && atMs < untilMs) respondedMs.push(atMs);
    if (atMs - took >= fromMs && atMs - took < untilMs) latencies[isWrite[index] as 0 | 1].push(took);
  }
  const [reads, writes] = latencies;
  return {
    operations: reads.length + writes.length,
    readP99Ms: quantile(reads, 0.99),
    writeP99Ms: quantile(writes, 0.99),
    longestGapMs: longestGapMs(respondedMs, fromMs, untilMs),
    failed: failures.filter(({ atMs }) => atMs >= fromMs && atMs < untilMs).length,
  };
}

/** What `part` of the values do not exceed. Not a number without any. */
function quantile(values: number[], part: number): number {
  values.sort((a, b) => a - b);
  return values[Math.min(values.length - 1, Math.floor(part * values.length))] ?? Number.NaN;
}
