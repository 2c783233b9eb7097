/**
 * Has several clients add items to one set concurrently, with one `update` per item. The clients' resolver takes the union of
 * siblings, so every update must succeed and every item must end up in the set.
 */

import type { JsonObject } from './template.ts';
import type { Response } from './testee.ts';

export interface Contention {
  /** The number of concurrent clients. */
  readonly clients: number;
  /** The number of items that each client adds, sequentially. */
  readonly updates: number;
}

export interface ContentionResult {
  /** The errors of the failed updates. */
  readonly errors: readonly JsonObject[];
  /** Items of successful updates that are not in the set. */
  readonly missing: readonly string[];
  /** How long each update took, sorted. */
  readonly latenciesMs: readonly number[];
  readonly seconds: number;
}

export interface ContendedSet {
  readonly ask: (operation: JsonObject) => Promise<Response>;
  readonly endpoints: readonly string[];
  readonly bucket: string;
  /** In base64. */
  readonly key: string;
  /** A prefix that makes the client names unique. */
  readonly prefix: string;
  /** Defaults to the client's own timeout. */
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

/** Returns a description of the failure, if any. */
export function contentionProblem({ errors, missing, latenciesMs }: ContentionResult): string | undefined {
  const [first] = errors;
  if (first !== undefined) {
    return `${errors.length} of ${latenciesMs.length} updates failed, one with ${JSON.stringify(first).slice(0, 400)}`;
  }
  return missing.length === 0 ? undefined : `lost ${missing.join(', ')}`;
}

function itemsOf(response: Response): ReadonlySet<string> {
  if ('error' in response) throw new Error(`cannot read the set: ${JSON.stringify(response.error)}`);
  const value = response.ok['value'] as JsonObject | undefined;
  const text = Buffer.from(String(value?.['data'] ?? ''), 'base64').toString();
  return new Set(text === '' ? [] : (JSON.parse(text) as string[]));
}
