import { checkOptions, shapes } from './check-options.ts';
import { InvalidArgument, ownError } from './error.ts';
import { prepared } from './failure.ts';
import { FoundKey, type KeyRange, tokenBytes, tokenText, wireRange } from './found-key.ts';
import {
  ScanRequest_Content as Content,
  GetResponse,
  type ScanRequest,
  type ScanRow,
} from './gen/kindred/v1/kv.ts';
import { type ConflictMode, type Key, keyBytes, type ReadOptions } from './options.ts';
import { type KeyState, keyStateOf } from './results.ts';
import { resumedStream, type StreamCalls, type StreamOptions } from './resumed-stream.ts';

/** Options for a count: the key range and the consistency level. */
export interface CountOptions
  extends KeyRange,
    StreamOptions,
    Pick<ReadOptions, 'consistency' | 'replicas'> {}

/** Options for a scan. */
export interface ScanOptions extends CountOptions {
  /** The maximum number of keys to return. */
  readonly limit?: number | undefined;
  /** Returns keys in descending order. */
  readonly reverse?: boolean | undefined;
  /** Resumes an earlier scan of the same keys. Pass that scan's {@link Scan.resumeToken}. */
  readonly resumeToken?: string | undefined;
}

/** Options for a scan that yields only keys. */
export interface ScanKeysOptions extends ScanOptions {
  /** Lists one level of a tree. The keys that are the same up to the first delimiter after the prefix form one folder. */
  readonly delimiter?: Key | undefined;
}

/** Options for listing the key groups of a bucket. */
export interface GroupsOptions extends Omit<ScanOptions, keyof KeyRange | 'reverse'> {}

/** Options for a scan that yields values. */
export interface ScanValuesOptions extends ScanOptions {
  readonly onConflict?: Exclude<ConflictMode, 'FAIL'> | undefined;
  /** Returns each value without its `data` bytes. */
  readonly omitData?: boolean | undefined;
}

/** The progress of a scan, including the progress made before it was resumed. */
export interface ScanProgress {
  /** The fraction of the bucket that has been scanned, from 0 to 1. */
  readonly fraction: number;
  /** The number of keys found. */
  readonly rows: number;
  /** The total size of the keys found. If the scan yields values, their size is included. */
  readonly bytes: number;
}

/** A key or a folder that a scan returned. A folder's key ends with the delimiter, or is empty if the folder is a key group. */
export class ListedKey extends FoundKey {
  readonly isFolder: boolean;

  constructor({ key, folder = false }: ScanRow) {
    super(key);
    this.isFolder = folder;
  }
}

/** A key that a scan returned, with its state. */
export class FoundValue extends FoundKey {
  readonly state: KeyState;

  constructor({ key, result = GetResponse.create() }: ScanRow) {
    super(key);
    this.state = keyStateOf(result);
  }
}

/**
 * A scan, to be consumed with `for await`. It yields each key once, in byte order. In a whole bucket, the key groups follow the
 * ungrouped keys. The scan reads only as fast as the loop consumes keys. If you iterate again, the scan resumes from {@link
 * resumeToken}. Throws KindredError.
 */
export class Scan<Row> implements AsyncIterable<Row> {
  readonly #calls: StreamCalls;
  readonly #options: CountOptions;
  readonly #rowOf: (row: ScanRow) => Row;
  #request: ScanRequest;
  #isDone = false;
  #isAtLimit = false;
  #progress: ScanProgress = { fraction: 0, rows: 0, bytes: 0 };

  /** Use `Client.scan`. */
  constructor(calls: StreamCalls, options: CountOptions, request: ScanRequest, rowOf: (row: ScanRow) => Row) {
    this.#calls = calls;
    this.#options = options;
    this.#request = request;
    this.#rowOf = rowOf;
  }

  /** A token that resumes the scan on any node, after the last key that your loop has received. */
  get resumeToken(): string {
    return tokenText(this.#request.resumeToken);
  }

  /** True once the scan has returned every key. */
  get isDone(): boolean {
    return this.#isDone;
  }

  get progress(): ScanProgress {
    return this.#progress;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Row, void, undefined> {
    const { requests } = this.#calls;
    const bucket = this.#request.range?.bucket ?? '';
    try {
      yield* this.#rows();
    } catch (error) {
      // A linearizable bucket rejects the client's default level before it sends any rows.
      if (!requests.linearizable.mayExplain(error) || !(await requests.linearizable.lookUp(bucket)))
        throw error;
      this.#request = { ...this.#request, options: requests.scanOptions(bucket, this.#options) };
      yield* this.#rows();
    }
  }

  async *#rows(): AsyncGenerator<Row, void, undefined> {
    if (this.#isDone || this.#isAtLimit) return;
    const messages = resumedStream(this.#calls, this.#options, ({ keyValue }, call) =>
      keyValue.scan(this.#request, call),
    );
    for await (const { rows, resumeToken, progress, done } of messages) {
      const { limit } = this.#request;
      let received = 0;
      for (const row of rows) {
        received += 1;
        if (row.resumeToken !== undefined) this.#advance(row.resumeToken, limit, received);
        yield this.#rowOf(row);
      }
      this.#advance(resumeToken, limit, received);
      this.#isDone = done;
      if (progress !== undefined) this.#progress = progress;
      if (this.#isDone || this.#isAtLimit) return;
    }
  }

  /** Moves past the first `rows` rows of a message. `limit` is the limit that was left before that message. */
  #advance(resumeToken: Uint8Array, limit: number, rows: number): void {
    this.#isAtLimit = limit > 0 && rows >= limit;
    this.#request.resumeToken = resumeToken;
    this.#request.limit = Math.max(0, limit - rows);
  }
}

export function scanKeys(calls: StreamCalls, bucket: string, options: ScanKeysOptions): Scan<ListedKey> {
  const request = requestOf(calls, bucket, Content.CONTENT_KEYS, options);
  return new Scan(calls, options, request, (row) => {
    const listed = new ListedKey(row);
    if (!belongsInFolder(listed, request)) return listed;
    throw ownError('UNIMPLEMENTED', 'the node ignored the delimiter; upgrade all nodes to 0.9.0 or later');
  });
}

function belongsInFolder({ key, group, isFolder }: ListedKey, { range, delimiter }: ScanRequest): boolean {
  if (isFolder || delimiter === undefined || delimiter.length === 0) return false;
  if (group !== undefined && range?.group === undefined) return true;
  return Buffer.from(key).includes(Buffer.from(delimiter), range?.prefix.length);
}

export function scanGroups(calls: StreamCalls, bucket: string, options: GroupsOptions): Scan<string> {
  checkOptions(options, shapes.groups, false);
  const request = requestOf(calls, bucket, Content.CONTENT_GROUPS, options);
  return new Scan(calls, options, request, ({ key }) => new FoundKey(key).group ?? '');
}

export function scanValues(calls: StreamCalls, bucket: string, options: ScanValuesOptions): Scan<FoundValue> {
  const request = requestOf(calls, bucket, Content.CONTENT_VERSIONS, options);
  return new Scan(calls, options, request, (row) => new FoundValue(row));
}

export async function countKeys(calls: StreamCalls, bucket: string, options: CountOptions): Promise<number> {
  const request = requestOf(calls, bucket, Content.CONTENT_COUNT, options);
  const scan = new Scan(calls, options, request, () => undefined);
  for await (const _ of scan);
  return scan.progress.rows;
}

function requestOf(
  { requests }: StreamCalls,
  bucket: string,
  content: Content,
  options: ScanValuesOptions & ScanKeysOptions,
): ScanRequest {
  checkOptions(options, content === Content.CONTENT_KEYS ? shapes.scanKeys : shapes.scan, false);
  const { limit, reverse = false, resumeToken, delimiter } = options;
  return prepared(false, () => {
    if (limit !== undefined && !(Number.isSafeInteger(limit) && limit > 0))
      throw new InvalidArgument('limit', 'must be a positive integer');
    return {
      range: wireRange(bucket, options),
      content,
      options: requests.scanOptions(bucket, options),
      resumeToken: tokenBytes(resumeToken),
      limit: limit ?? 0,
      reverse,
      rowTokens: true,
      delimiter: delimiter === undefined ? undefined : keyBytes(delimiter, 'delimiter'),
    };
  });
}
