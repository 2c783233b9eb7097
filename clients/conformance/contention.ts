/**
 * Several clients add to one set at the same time, each item with one `update`. The clients' own resolver makes the union of
 * sets that raced, so every update must succeed and every item must be there in the end.
 */

import type { JsonObject } from './template.ts';
import type { Response } from './testee.ts';

export interface Contention {
  /** How many clients add at the same time. */
  readonly clients: number;
  /** How many items each adds, one after the other. */
  readonly updates: number;
}

export interface ContentionResult {
  /** What the updates that failed were told. */
  readonly errors: readonly JsonObject[];
  /** Items of successful updates that are not in the set. */
  readonly missing: readonly string[];
  /** How long each update took, sorted. */
  readonly latenciesMs: readonly number[];
  readonly seconds: number;
}

/** Which set, and how to reach it. */
export interface ContendedSet {
  readonly ask: (operation: JsonObject) => Promise<Response>;
  readonly endpoints: readonly string[];
  readonly bucket: string;
  /** In base64. */
  readonly key: string;
  /** Makes the names of the clients unique. */
  readonly prefix: string;
  /** Of each client. Without: the client's default. */
  readonly timeoutMs?: number | undefined;
}

export async function contend(
  set: ContendedSet,
  { clients, updates }: Contention,
): Promise<ContentionResult> {
  const names = Array.from({ length: clients }, (_, client) => `${set.prefix}contender ${client}`);
  const update = async (client: string, fn: JsonObject): Promise<Response> =>
    set.ask({ op: 'update', client, bucket: set.bucket, key: set.key, fn, resolver: 'union' });
  const errors: JsonObject[] = [];
  const added: string[] = [];
  const latenciesMs: number[] = [];
  for (const client of names) {
    const { endpoints, timeoutMs } = set;
    await set.ask({ op: 'connect', client, endpoints, ...(timeoutMs !== undefined && { timeoutMs }) });
  }
  try {
    const startedMs = performance.now();
    await Promise.all(
      names.map(async (client, place) => {
        for (let count = 0; count < updates; count++) {
          const item = `${place}-${count}`;
          const begunMs = performance.now();
          const response = await update(client, { add: item });
          latenciesMs.push(performance.now() - begunMs);
          if ('error' in response) errors.push(response.error);
          else added.push(item);
        }
      }),
    );
    const seconds = (performance.now() - startedMs) / 1000;
    const stored = itemsOf(await update(names[0] ?? '', { keep: true }));
    const missing = added.filter((item) => !stored.has(item));
    return { errors, missing, latenciesMs: latenciesMs.sort((a, b) => a - b), seconds };
  } finally {
    for (const client of names) await set.ask({ op: 'close', client });
  }
}

/** What is wrong with the result, or `undefined`. */
export function contentionProblem({ errors, missing, latenciesMs }: ContentionResult): string | undefined {
  const [first] = errors;
  if (first !== undefined) {
    return `${errors.length} of ${latenciesMs.length} updates failed, one with ${JSON.stringify(first).slice(0, 400)}`;
  }
  return missing.length === 0 ? undefined : `lost ${missing.join(', ')}`;
}

function itemsOf(response: Response): ReadonlySet<string> {
  if ('error' in response) throw new Error(`the set cannot be read: ${JSON.stringify(response.error)}`);
  const value = response.ok['value'] as JsonObject | undefined;
  const text = Buffer.from(String(value?.['data'] ?? ''), 'base64').toString();
  return new Set(text === '' ? [] : (JSON.parse(text) as string[]));
}
