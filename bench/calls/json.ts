/** The JSON that the HTTP API and the CLI have in common. */

import type { Work } from './call.ts';

/** Adds up the sizes of all members named `value`, at any depth. */
export function valueBytesIn(json: unknown): number {
  if (typeof json !== 'object' || json === null) return 0;
  const { value } = json as { value?: string | { base64: string } | null };
  if (typeof value === 'string') return Buffer.byteLength(value);
  if (value) return Buffer.byteLength(value.base64, 'base64');
  return Object.values(json).reduce((sum: number, each) => sum + valueBytesIn(each), 0);
}

export function writesOf(work: Work): object[] {
  return work.entries().map(([key, value]) => ({ key, put: { base64: value.toString('base64') } }));
}

export function transactionOf(work: Work): string {
  return JSON.stringify({
    checks: work.keys().map((key) => ({ key, absent: true })),
    writes: writesOf(work),
  });
}
