/** The keys that the Data page lists. Scan loads each open folder in order, one page at a time, and Watch keeps it up to date. */

import { type Client, Code, ConnectError } from '@connectrpc/connect';
import { type KeyValueService, ScanRequest_Content } from '../../gen/kindred/v1/kv_pb.ts';
import type { KeyChange } from '../../gen/kindred/v1/watch_pb.ts';
import { foldersOf, type Place, type Row, rowOf } from './rows.ts';
import { rangeOf, type Scope } from './scope.ts';

/** The loaded rows of one folder, or of the whole scope. */
export interface Level {
  readonly rows: readonly Row[];
  readonly isComplete: boolean;
  readonly isLoading: boolean;
  readonly error: unknown;
}

/** The levels, by the ID of their folder. */
export type Levels = ReadonlyMap<string, Level>;

export const rootId = '';
export const pageSize = 500;
/** A burst of changes causes one render and at most one scan of each level in this time. */
const batchMs = 250;

interface ListingParts {
  readonly scope: Scope;
  /** Empty for a flat list. */
  readonly delimiter: Uint8Array;
  readonly scan: Client<typeof KeyValueService>['scan'];
  readonly signal: AbortSignal;
  publish(levels: Levels): void;
}

export class KeyListing {
  readonly #parts: ListingParts;
  readonly #root: Place;
  readonly #levels = new Map<string, LevelLoader>();
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(parts: ListingParts) {
    this.#parts = parts;
    this.#root = { group: parts.scope.group, key: parts.scope.prefix };
  }

  /** Loads the top level and these folders, and forgets all others. */
  show(folders: readonly Row[]): void {
    const places = new Map([[rootId, this.#root], ...folders.map((row) => [row.id, row] as const)]);
    for (const [id, level] of this.#levels) {
      if (places.has(id)) continue;
      level.close();
      this.#levels.delete(id);
    }
    for (const [id, place] of places) {
      if (this.#levels.has(id)) continue;
      const level = new LevelLoader(this.#parts, place, () => this.#publish());
      this.#levels.set(id, level);
      level.loadMore();
    }
  }

  loadMore(id: string): void {
    this.#levels.get(id)?.loadMore();
  }

  /** Reads every loaded row again. */
  reload(): void {
    for (const level of this.#levels.values()) level.reload();
  }

  apply(changes: readonly KeyChange[]): void {
    for (const { key, state } of changes) {
      const row = { ...rowOf(key, state), changedAt: Date.now() };
      const path = [rootId, ...foldersOf(row, this.#root, this.#parts.delimiter)];
      for (const [depth, id] of path.entries()) this.#levels.get(id)?.apply(row, path[depth + 1]);
    }
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      for (const level of this.#levels.values()) level.catchUp();
      this.#publish();
    }, batchMs);
  }

  #publish(): void {
    if (this.#parts.signal.aborted) return;
    this.#parts.publish(new Map([...this.#levels].map(([id, { level }]) => [id, level])));
  }
}

class LevelLoader {
  readonly #parts: ListingParts;
  readonly #place: Place;
  readonly #publish: () => void;
  readonly #closed = new AbortController();
  #rows = new Map<string, Row>();
  /** The times of the changes that the next scan will show. */
  #changedAt = new Map<string, number>();
  #lastId = '';
  #resumeToken: Uint8Array = new Uint8Array();
  #rowsWanted = 0;
  #isComplete = false;
  #isLoading = false;
  #isStale = false;
  #error: unknown;

  constructor(parts: ListingParts, place: Place, publish: () => void) {
    this.#parts = parts;
    this.#place = place;
    this.#publish = publish;
  }

  get level(): Level {
    const rows = [...this.#rows.values()];
    return { rows, isComplete: this.#isComplete, isLoading: this.#isLoading, error: this.#error };
  }

  close(): void {
    this.#closed.abort();
  }

  loadMore(): void {
    this.#rowsWanted = this.#rows.size + pageSize;
    void this.#load();
  }

  reload(): void {
    this.#isStale = true;
    void this.#load();
  }

  catchUp(): void {
    if (this.#isStale) void this.#load();
  }

  /** `folderId` is the row of this level that encloses the key, if there is one. Only a scan adds rows and removes folders. */
  apply(row: Row, folderId: string | undefined): void {
    const id = folderId ?? row.id;
    const [isListed, exists] = [this.#rows.has(id), row.versions > 0];
    if (isListed && exists && folderId === undefined) this.#rows.set(id, row);
    if (isListed && !exists && folderId === undefined) this.#rows.delete(id);
    const isLoaded = this.#isComplete || id < this.#lastId;
    const isNew = !isListed && exists && isLoaded;
    if (isNew && this.#changedAt.size < pageSize) this.#changedAt.set(id, row.changedAt);
    // A deletion can empty a folder or make room for the next row, and a running scan may have read the earlier state.
    if (isNew || (isListed && !exists) || this.#isLoading) this.#isStale = true;
  }

  /** Runs one scan at a time, so that a slow one can finish. A failure is published as `error`. */
  async #load(): Promise<void> {
    const signal = AbortSignal.any([this.#parts.signal, this.#closed.signal]);
    if (this.#isLoading || signal.aborted) return;
    const [wanted, fromStart] = [this.#rowsWanted, this.#isStale];
    [this.#isLoading, this.#isStale, this.#error] = [true, false, undefined];
    this.#publish();
    try {
      await this.#scan(wanted, fromStart, signal);
    } catch (error) {
      this.#error = error;
    }
    this.#isLoading = false;
    this.#publish();
    if (this.#rowsWanted > wanted) void this.#load();
    else if (this.#isStale) setTimeout(() => this.catchUp(), batchMs);
  }

  async #scan(wanted: number, fromStart: boolean, signal: AbortSignal): Promise<void> {
    const { scope, delimiter, scan } = this.#parts;
    const rows = fromStart ? new Map<string, Row>() : this.#rows;
    if (!fromStart && (this.#isComplete || rows.size >= wanted)) return;
    const request = {
      range: rangeOf({ bucket: scope.bucket, group: this.#place.group, prefix: this.#place.key }),
      delimiter,
      content: ScanRequest_Content.VERSIONS,
      options: { omitData: true },
      resumeToken: fromStart ? new Uint8Array() : this.#resumeToken,
      limit: BigInt(wanted - rows.size),
    };
    const found: Row[] = [];
    let last: { readonly resumeToken: Uint8Array; readonly done: boolean } | undefined;
    for await (const response of scan(request, { signal })) {
      found.push(...response.rows.map(({ key, result, folder }) => rowOf(key, result, folder)));
      last = response;
    }
    if (last === undefined) throw new ConnectError('the scan ended without a response', Code.Unavailable);
    for (const row of found) {
      const changedAt = this.#changedAt.get(row.id) ?? this.#rows.get(row.id)?.changedAt ?? 0;
      rows.set(row.id, { ...row, changedAt });
    }
    this.#changedAt = new Map();
    this.#rows = rows;
    this.#lastId = found.at(-1)?.id ?? this.#lastId;
    this.#resumeToken = last.resumeToken;
    this.#isComplete = last.done;
  }
}
