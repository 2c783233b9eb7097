/** Formats membership results as a text table. */

import { plainTable } from '../../src/toolkit/output/table.ts';
import type { MembershipResult } from './membership-run.ts';

/** A result and its CPU cost. */
export interface MeasuredResult extends MembershipResult {
  readonly cpuSeconds: number;
}

const begin = '<!-- membership: begin -->';
const end = '<!-- membership: end -->';

/** Formats one row per cluster size. */
export function tableOf(results: readonly MeasuredResult[]): string {
  const rows = results.map((result) => {
    const { nodes, seconds, failures, falseFailed, bytesPerSecond, cpuSeconds } = result;
    const silent = failures.filter(({ kind }) => kind === 'machine').map(({ everywhereMs }) => everywhereMs);
    const killed = failures.filter(({ kind }) => kind === 'process').map(({ everywhereMs }) => everywhereMs);
    return [
      nodes.toLocaleString('en'),
      String(failures.length),
      spread(
        failures.map(({ rounds }) => rounds),
        1,
      ),
      spread(killed.map(inSeconds), 1),
      spread(silent.map(inSeconds), 1),
      String(falseFailed.length),
      `${kilobytes(bytesPerSecond.gossip.mean)}, ${kilobytes(bytesPerSecond.gossip.max)}`,
      `${kilobytes(bytesPerSecond.all.mean)}, ${kilobytes(bytesPerSecond.all.max)}`,
      `${seconds} s in ${cpuSeconds.toFixed(cpuSeconds < 10 ? 1 : 0)} s`,
    ];
  });
  const head = [
    'nodes',
    'failures',
    'rounds',
    'process, s',
    'machine, s',
    'false',
    'gossip, KB/s',
    'all, KB/s',
    'processor time',
  ];
  return plainTable(head, rows).replaceAll(/ +$/gm, '').trimEnd();
}

/** Replaces the table between the document's markers. */
export function withResults(document: string, results: readonly MeasuredResult[]): string {
  const from = document.indexOf(begin);
  const to = document.indexOf(end);
  if (from < 0 || to < from) throw new Error(`the document has no ${begin} before ${end}`);
  return `${document.slice(0, from + begin.length)}\n\n\`\`\`text\n${tableOf(results)}\n\`\`\`\n\n${document.slice(to)}`;
}

/** Returns one line for each problem. */
export function complaintsOf({ nodes, failures, falseFailed }: MembershipResult): readonly string[] {
  const missed = failures.filter(({ everywhereMs }) => everywhereMs === undefined).map(({ node }) => node);
  const unheard = failures.filter(({ rounds }) => rounds === undefined).map(({ node }) => node);
  return [
    ...(missed.length > 0
      ? [`${nodes} nodes: some nodes never learned that ${missed.join(', ')} failed`]
      : []),
    ...(unheard.length > 0
      ? [`${nodes} nodes: gossip about the failure of ${unheard.join(', ')} did not reach every node`]
      : []),
    ...(falseFailed.length > 0
      ? [`${nodes} nodes: ${falseFailed.join(', ')} were marked failed while alive`]
      : []),
  ];
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.floor((sorted.length - 1) / 2)] ?? Number.NaN;
}

function known(values: readonly (number | undefined)[]): readonly number[] {
  return values.filter((value) => value !== undefined);
}

function inSeconds(ms: number | undefined): number | undefined {
  return ms === undefined ? undefined : ms / 1_000;
}

/** Formats the values as `median, maximum`. */
function spread(values: readonly (number | undefined)[], digits: number): string {
  const numbers = known(values);
  if (numbers.length === 0) return '-';
  const missing = values.length - numbers.length;
  const text = `${median(numbers).toFixed(digits)}, ${Math.max(...numbers).toFixed(digits)}`;
  return missing === 0 ? text : `${text} (${missing} never)`;
}

function kilobytes(bytes: number): string {
  return (bytes / 1_000).toFixed(1);
}
