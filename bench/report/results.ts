/** Compares measurements with their targets. */

import { columnTable } from './table.ts';

export interface Result {
  readonly what: string;
  readonly value: number;
  readonly bound: 'at most' | 'at least';
  readonly target: number;
  /** The measurements behind the value. */
  readonly detail: string;
}

export function atMost(what: string, value: number, target: number, detail = ''): Result {
  return { what, value, bound: 'at most', target, detail };
}

export function atLeast(what: string, value: number, target: number, detail = ''): Result {
  return { what, value, bound: 'at least', target, detail };
}

export function withEtcd(result: Result, etcd: Pick<Result, 'value' | 'detail'> | undefined): Result {
  if (etcd === undefined) return result;
  const figure = `etcd: ${Number(etcd.value.toFixed(2))}${etcd.detail === '' ? '' : ` (${etcd.detail})`}`;
  return { ...result, detail: result.detail === '' ? figure : `${result.detail}; ${figure}` };
}

/** A value that could not be measured (NaN) misses its target. */
export function isMet({ value, bound, target }: Result): boolean {
  return bound === 'at most' ? value <= target : value >= target;
}

export function resultTable(results: readonly Result[]): string {
  return columnTable(['', 'based on', 'measured', 'target', ''], results.map(cellsOf));
}

export function resultLine(result: Result): string {
  const [what, detail, value, target, outcome] = cellsOf(result);
  return `${outcome.padEnd(7)} ${what.padEnd(68)} ${value.padStart(7)} ${target.padEnd(8)} ${detail}`.trimEnd();
}

function cellsOf(result: Result): [string, string, string, string, string] {
  return [
    result.what,
    result.detail,
    Number.isInteger(result.value) ? String(result.value) : result.value.toFixed(2),
    `${result.bound === 'at most' ? '<=' : '>='} ${result.target}`,
    isMet(result) ? 'met' : 'MISSED',
  ];
}
