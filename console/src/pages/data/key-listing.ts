/** The keys that the Data page lists. Scan loads them one page at a time, and Watch keeps them up to date. */

import type { Timestamp } from '@bufbuild/protobuf/wkt';
import { type Client, Code, ConnectError } from '@connectrpc/connect';
import {
  type GetResponse,
  GetResponse_State,
  type KeyValueService,
  ScanRequest_Content,
} from '../../gen/kindred/v1/kv_pb.ts';
import type { Key } from '../../gen/kindred/v1/types_pb.ts';
import type { KeyChange } from '../../gen/kindred/v1/watch_pb.ts';
import { hexOf } from '../../text/values.ts';
import { rangeOf, type Scope } from './scope.ts';

export interface Row {
  /** The key in hex, which sorts in byte order. */
  readonly id: string;
  readonly key: Uint8Array;
  readonly versions: number;
  readonly isCrdt: boolean;
  readonly expireTime: Timestamp | undefined;
  /** When the watch last reported a change, or 0. */
  readonly changedAt: number;
}

export interface Listing {
  /** Sorted in byte order. */
  readonly rows: readonly Row[];
  readonly isLoading: boolean;
  readonly isComplete: boolean;
  /** The fraction of the bucket that has been scanned. */
  readonly fraction: number;
  /** Whether the watch reported more unlisted keys than the list adds. */
  readonly hasUnlistedChanges: boolean;
  readonly error: unknown;
}

/** The first page is small, so that it appears quickly. */
export const pageSize = 100;
const laterPageSize = 1000;
export const maxAddedRows = 100;
/** A reload starts over with this many rows if the user has loaded more. */
const maxReloadedRows = 2000;
const publishEveryMs = 200;

export class KeyListing {
  readonly #scope: Scope;
  readonly #scan: Client<typeof KeyValueService>['scan'];
  readonly #signal: AbortSignal;
  readonly #publish: (listing: Listing) => void;
  #scanned = new Map<string, Row>();
  /** The keys that only the watch has reported. */
  #added = new Map<string, Row>();
  /** The changes that arrived during the current scan. They take precedence over its rows. */
  #concurrent: Map<string, Row> | undefined;
  #resumeToken: Uint8Array = new Uint8Array();
  #status: Omit<Listing, 'rows' | 'isLoading'> = {
    isComplete: false,
    fraction: 0,
    hasUnlistedChanges: false,
    error: undefined,
  };
  #needsReload = false;
  #needsMore = false;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(
    scope: Scope,
    scan: Client<typeof KeyValueService>['scan'],
    signal: AbortSignal,
    publish: (listing: Listing) => void,
  ) {
    this.#scope = scope;
    this.#scan = scan;
    this.#signal = signal;
    this.#publish = publish;
  }

  /** Loads the next page, after any running scan. A failure is published as `error`. */
  async loadMore(): Promise<void> {
    this.#needsMore = this.#concurrent !== undefined;
    if (!this.#needsMore && !this.#status.isComplete) await this.#load(false);
  }

  /** Reads the listed pages again, and replaces them at once. It waits for a running scan, so that a slow scan can finish. */
  async reload(): Promise<void> {
    this.#needsReload = this.#concurrent !== undefined;
    if (!this.#needsReload) await this.#load(true);
  }

  apply(changes: readonly KeyChange[]): void {
    for (const { key, state } of changes) {
      const row = rowOf(key, state, Date.now());
      this.#concurrent?.set(row.id, row);
      this.#place(row);
    }
    this.#timer ??= setTimeout(() => this.#flush(), publishEveryMs);
  }

  #place(row: Row): void {
    const rows = this.#scanned.has(row.id) ? this.#scanned : this.#added;
    if (row.versions === 0) rows.delete(row.id);
    else if (rows.has(row.id) || rows.size < maxAddedRows) rows.set(row.id, row);
    else this.#status = { ...this.#status, hasUnlistedChanges: true };
  }

  async #load(fromStart: boolean): Promise<void> {
    const concurrent = new Map<string, Row>();
    this.#concurrent = concurrent;
    this.#status = { ...this.#status, error: undefined };
    this.#flush();
    try {
      await (fromStart ? this.#scanAgain(concurrent) : this.#scanNextPage(concurrent));
    } catch (error) {
      this.#status = { ...this.#status, error };
    }
    this.#concurrent = undefined;
    this.#flush();
    if (this.#needsMore && !this.#signal.aborted) await this.loadMore();
    if (this.#needsReload && !this.#signal.aborted) await this.reload();
  }

  async #scanNextPage(concurrent: ReadonlyMap<string, Row>): Promise<void> {
    const limit = this.#resumeToken.length === 0 ? pageSize : laterPageSize;
    for await (const { rows, resumeToken, ...status } of this.#pages(this.#resumeToken, limit)) {
      for (const scanned of rows) {
        const row = concurrent.get(scanned.id) ?? scanned;
        if (row.versions === 0) continue;
        (this.#added.has(row.id) ? this.#added : this.#scanned).set(row.id, row);
      }
      this.#resumeToken = resumeToken;
      this.#status = { ...this.#status, ...status };
      this.#flush();
    }
  }

  async #scanAgain(concurrent: ReadonlyMap<string, Row>): Promise<void> {
    // A complete list gets room for new keys, so that it stays complete.
    const room = this.#status.isComplete ? this.#added.size + pageSize : 0;
    const limit = Math.min(Math.max(pageSize, this.#scanned.size + room), maxReloadedRows);
    const scanned = new Map<string, Row>();
    let last: Page | undefined;
    for await (last of this.#pages(new Uint8Array(), limit)) {
      for (const row of last.rows) scanned.set(row.id, row);
    }
    const { resumeToken, isComplete, fraction } = last as Page;
    this.#scanned = scanned;
    this.#added = new Map();
    this.#resumeToken = resumeToken;
    this.#status = { isComplete, fraction, hasUnlistedChanges: false, error: undefined };
    for (const row of concurrent.values()) this.#place(row);
  }

  async *#pages(resumeToken: Uint8Array, limit: number): AsyncGenerator<Page> {
    const range = rangeOf(this.#scope);
    const content = ScanRequest_Content.VERSIONS;
    const request = { range, content, options: { omitData: true }, resumeToken, limit: BigInt(limit) };
    let isEmpty = true;
    for await (const response of this.#scan(request, { signal: this.#signal })) {
      isEmpty = false;
      yield {
        rows: response.rows.map(({ key, result }) => rowOf(key, result, 0)),
        resumeToken: response.resumeToken,
        isComplete: response.done,
        fraction: response.progress?.fraction ?? 0,
      };
    }
    if (isEmpty) throw new ConnectError('the scan ended without a response', Code.Unavailable);
  }

  #flush(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    if (this.#signal.aborted) return;
    const rows = [...this.#added.values(), ...this.#scanned.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
    this.#publish({ ...this.#status, rows, isLoading: this.#concurrent !== undefined });
  }
}

interface Page extends Pick<Listing, 'rows' | 'isComplete' | 'fraction'> {
  readonly resumeToken: Uint8Array;
}

function rowOf(address: Key | undefined, state: GetResponse | undefined, changedAt: number): Row {
  // Copy the key, so that the row doesn't keep the whole response in memory.
  const key = (address?.groupKey ?? address?.key ?? new Uint8Array()).slice();
  const versions = state === undefined || state.state === GetResponse_State.ABSENT ? [] : state.versions;
  const only = versions.length === 1 ? versions[0] : undefined;
  const isCrdt = only?.body.case === 'merged';
  return { id: hexOf(key), key, versions: versions.length, isCrdt, expireTime: only?.expireTime, changedAt };
}
