/** The listings, watches and mirrors of a typed bucket. See `Bucket` for their descriptions. */

import type {
  BucketChild,
  BucketChildrenOptions,
  BucketEntry,
  BucketEvent,
  BucketListing,
  BucketListOptions,
  BucketWatch,
  BucketWatchOptions,
} from './bucket-types.ts';
import type { BucketValues } from './bucket-values.ts';
import { checkOptions, type Shape, shapes } from './check-options.ts';
import type { Client } from './client.ts';
import { type KindredError, ownError } from './error.ts';
import type { FoundKey } from './found-key.ts';
import { placeOf } from './group.ts';
import { Mirror, type MirrorOptions } from './mirror.ts';
import type { Key } from './options.ts';
import type { FoundValue, ListedKey, Scan, ScanKeysOptions } from './scan.ts';
import type { Watch, WatchOptions, WatchStream } from './watch.ts';

interface RangeCalls {
  readonly client: Pick<Client, 'scan' | 'scanValues' | 'groups' | 'watch'>;
  watchStream(options: WatchOptions): WatchStream;
}

const NAMED_GROUPS_MAX = 10;

export class BucketRanges<T> {
  readonly #calls: RangeCalls;
  readonly #name: string;
  readonly #values: BucketValues<T>;

  constructor(calls: RangeCalls, name: string, values: BucketValues<T>) {
    this.#calls = calls;
    this.#name = name;
    this.#values = values;
  }

  list(prefix: Key | BucketListOptions, options: BucketListOptions): BucketListing<BucketEntry<T>> {
    return listing(
      () => this.#calls.client.scanValues(this.#name, scanOptions(prefix, options, shapes.typedList)),
      (rows) => this.#entries(rows),
    );
  }

  keys(prefix: Key | BucketListOptions, options: BucketListOptions): BucketListing<string> {
    return listing(
      () => this.#calls.client.scan(this.#name, scanOptions(prefix, options, shapes.typedList)),
      (rows) => this.#texts(rows),
    );
  }

  children(prefix: Key, options: BucketChildrenOptions): BucketListing<BucketChild> {
    return listing(
      () => {
        const { delimiter = '/', ...scan } = scanOptions(prefix, options, shapes.typedChildren);
        return this.#calls.client.scan(this.#name, { ...scan, delimiter });
      },
      (rows) => this.#children(rows),
    );
  }

  watch(target: Pick<WatchOptions, 'key' | 'prefix'>, options: BucketWatchOptions): BucketWatch<T> {
    checkOptions(options, shapes.typedWatch, false);
    const watch = this.#calls.client.watch(this.#name, { ...options, ...target });
    return {
      get resumeToken(): string {
        return watch.resumeToken;
      },
      get disconnectedSince(): Date | undefined {
        return watch.disconnectedSince;
      },
      [Symbol.asyncIterator]: () => this.#events(watch),
    };
  }

  async mirror(prefix: Key, options: MirrorOptions): Promise<Mirror<T>> {
    checkOptions(options, shapes.mirror, false);
    return await Mirror.load(
      {
        watch: (watch) => this.#calls.watchStream({ ...watch, prefix }),
        check: async (change) => {
          if ('group' in this.#groupOf(change)) throw await this.#groupsError(change, 'a mirror');
        },
        eventOf: (key, state) => this.#values.eventOf(key, state),
      },
      options,
    );
  }

  async *#entries(rows: Scan<FoundValue>): AsyncGenerator<BucketEntry<T>, void, undefined> {
    let unreadable: KindredError | undefined;
    for await (const row of rows) {
      const event = await this.#values.eventOf(row.text, row.state);
      if (event.kind === 'error') unreadable ??= event.error;
      else if (event.value !== undefined) yield { key: event.key, value: event.value, ...this.#groupOf(row) };
    }
    if (unreadable !== undefined) throw unreadable;
  }

  async *#texts(rows: Scan<ListedKey>): AsyncGenerator<string, void, undefined> {
    for await (const row of rows) {
      if ('group' in this.#groupOf(row)) throw await this.#groupsError(row, 'a list of keys');
      yield row.text;
    }
  }

  async *#children(rows: Scan<ListedKey>): AsyncGenerator<BucketChild, void, undefined> {
    for await (const row of rows) yield { key: row.text, isFolder: row.isFolder, ...this.#groupOf(row) };
  }

  async *#events(watch: Watch): AsyncGenerator<BucketEvent<T>, void, undefined> {
    for await (const raw of watch) {
      if (raw.kind !== 'change') {
        yield raw;
        continue;
      }
      const event = { ...(await this.#values.eventOf(raw.text, raw.state)), ...this.#groupOf(raw) };
      yield event.kind === 'change' ? { ...event, replayed: raw.replayed } : event;
    }
  }

  /** Omits the group if this typed bucket is that group. */
  #groupOf({ group }: FoundKey): { readonly group?: string } {
    return group === undefined || placeOf(this.#name).group !== undefined ? {} : { group };
  }

  async #groupsError({ group = '' }: FoundKey, result: string): Promise<KindredError> {
    const groups = new Set([group]);
    for await (const other of this.#calls.client.groups(this.#name, { limit: NAMED_GROUPS_MAX - 1 }))
      groups.add(other);
    const names = [...groups].map((name) => JSON.stringify(name)).join(', ');
    return ownError(
      'FAILED_PRECONDITION',
      `bucket "${this.#name}" has key groups, such as ${names}, which ${result} cannot tell apart; pass { ungrouped: true } to leave them out, or open one with client.bucket(${JSON.stringify(`${this.#name}/${group}`)})`,
    );
  }
}

/** The first argument of a listing is either its prefix or its options. */
function scanOptions(
  first: Key | BucketListOptions,
  options: ScanKeysOptions,
  shape: Shape,
): ScanKeysOptions {
  checkOptions(options, shape, false);
  if (typeof first !== 'object' || first instanceof Uint8Array)
    return first === '' ? options : { ...options, prefix: first };
  checkOptions(first, shape, false);
  return { ...first, ...options };
}

/** Starts the scan only when the loop does, so that the loop gets any error. */
function listing<Raw, Row>(
  start: () => Scan<Raw>,
  convert: (rows: Scan<Raw>) => AsyncGenerator<Row, void, undefined>,
): BucketListing<Row> {
  let scan: Scan<Raw> | undefined;
  const started = (): Scan<Raw> => {
    scan ??= start();
    return scan;
  };
  async function* rows(): AsyncGenerator<Row, void, undefined> {
    yield* convert(started());
  }
  return Object.defineProperty(rows(), 'resumeToken', {
    get: () => started().resumeToken,
  }) as BucketListing<Row>;
}
