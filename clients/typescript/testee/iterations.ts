/** The scans and watches that the runner has started and consumes on demand. */

import type { Client, FoundKey, KeyRange, KeyState, WatchEvent } from '../src/index.ts';
import { base64, bytes, type Json, keyStateJson, readOptions, UnknownRequest } from './json.ts';

interface Iteration {
  readonly source: { readonly resumeToken: string; readonly disconnectedSince?: Date | undefined };
  readonly items: AsyncIterator<Json>;
  /** The items yielded so far. */
  readonly given: Json[];
}

export class Iterations {
  readonly #iterations = new Map<string, Iteration>();

  scan(client: Client, request: Json): Json {
    const { bucket = 'default', limit, reverse, resumeToken, read, scan, delimiter } = request;
    const how = { ...readOptions(read), onConflict: undefined };
    const options = { ...rangeOf(request), ...how, limit, reverse, resumeToken };
    if (request['values']) this.#begin(scan, client.scanValues(bucket, options), keyJson);
    else
      this.#begin(scan, client.scan(bucket, { ...options, delimiter }), (row) => ({
        ...keyJson(row),
        folder: row.isFolder,
      }));
    return {};
  }

  watch(client: Client, request: Json): Json {
    const { bucket = 'default', key, includeCurrent, reportExpiry, resumeToken, watch } = request;
    const target = key === undefined ? rangeOf(request) : { key: bytes(key) };
    const changes = client.watch(bucket, { ...target, includeCurrent, reportExpiry, resumeToken });
    this.#begin(watch, changes, (event: WatchEvent) =>
      event.kind === 'change' ? { kind: 'change', ...keyJson(event) } : event,
    );
    return {};
  }

  /** Waits for the requested number of additional items, or else for the end. Returns all items so far. */
  async take(request: Json): Promise<Json> {
    const { source, items, given } = this.#named(request);
    const { count = Number.POSITIVE_INFINITY } = request;
    let isDone = false;
    for (let taken = 0; taken < count && !isDone; taken++) {
      const next = await items.next();
      if (next.done === true) isDone = true;
      else given.push(next.value);
    }
    return { items: given, isDone, resumeToken: source.resumeToken };
  }

  connected(request: Json): Json {
    return { connected: this.#named(request).source.disconnectedSince === undefined };
  }

  async leave(request: Json): Promise<Json> {
    await this.#named(request).items.return?.();
    return {};
  }

  #begin<Item>(
    name: string,
    source: AsyncIterable<Item> & { readonly resumeToken: string },
    json: (item: Item) => Json,
  ): void {
    const items = (async function* () {
      for await (const item of source) yield json(item);
    })();
    this.#iterations.set(name, { source, items, given: [] });
  }

  #named({ scan, watch }: Json): Iteration {
    const found = this.#iterations.get(scan ?? watch);
    if (found === undefined) throw new UnknownRequest(`no scan or watch "${scan ?? watch}"`);
    return found;
  }
}

export async function count(client: Client, request: Json, signal: AbortSignal): Promise<Json> {
  const { bucket = 'default', read } = request;
  return { count: String(await client.count(bucket, { ...rangeOf(request), ...readOptions(read), signal })) };
}

export async function getTogether(client: Client, { bucket, keys }: Json): Promise<Json> {
  const states = await client.getTogether(
    bucket,
    keys.map(({ key }: Json) => bytes(key)),
  );
  return {
    results: states.map((read) =>
      read.state === 'merged' ? { count: read.merged.count } : keyStateJson(read),
    ),
  };
}

export async function groups(client: Client, { bucket }: Json, signal: AbortSignal): Promise<Json> {
  return { groups: await Array.fromAsync(client.groups(bucket, { signal })) };
}

export function rangeOf({ prefix, start, end, ungrouped }: Json): KeyRange {
  const bound = (text: string | undefined): Uint8Array | undefined =>
    text === undefined ? undefined : bytes(text);
  return { prefix: bound(prefix), start: bound(start), end: bound(end), ungrouped };
}

function keyJson({ key, group, state }: FoundKey & { readonly state?: KeyState }): Json {
  return { key: base64(key), group, ...(state && keyStateJson(state)) };
}
