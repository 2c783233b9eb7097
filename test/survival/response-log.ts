/** Records the responses to a steady load, and summarizes any period of the run. */

import { longestGapMs } from '../support/clusters/availability-probe.ts';

/** Plain data, because it is sent between processes. Times are Unix milliseconds, in response order. */
export interface ResponseLog {
  readonly endedMs: Float64Array;
  /** Latencies from each operation's scheduled start, so they include delays in the client. */
  readonly tookMs: Float32Array;
  /** 1 for a write, or 0 for a read. */
  readonly isWrite: Uint8Array;
  readonly failures: readonly FailedCall[];
}

export interface FailedCall {
  readonly atMs: number;
  /** A gRPC status code or a connection error. */
  readonly why: string;
}

export interface Span {
  readonly fromMs: number;
  readonly untilMs: number;
}

/** The clients' view of one period. */
export interface Noticed {
  readonly operations: number;
  readonly readP99Ms: number;
  readonly writeP99Ms: number;
  /** The longest time without any response. */
  readonly longestGapMs: number;
  readonly failed: number;
}

/** Assigns operations to the span by scheduled start, which includes those that a stall delayed past its end. */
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

/** Returns NaN if there are no values. */
function quantile(values: number[], part: number): number {
  values.sort((a, b) => a - b);
  return values[Math.min(values.length - 1, Math.floor(part * values.length))] ?? Number.NaN;
}
