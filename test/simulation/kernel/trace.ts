/** The human-readable event log of a run, which is recorded only on request. */

/** The category of an entry, used by filters and the chart. */
export type TraceKind =
  | 'fault' // a fault begins or ends
  | 'process' // a node starts, is ready, crashes, is suspended, resumes, stops
  | 'client' // a client sends a request or gets a response
  | 'frame' // a frame leaves, arrives, or is lost
  | 'stream' // a stream between nodes opens, breaks, closes
  | 'disk' // a batch is written or synced, or fails
  | 'log' // a node logs a line
  | 'check'; // a guarantee is violated or a phase begins

export interface TraceEntry {
  readonly atMicros: number;
  readonly kind: TraceKind;
  /** The node or client, or empty for global events. */
  readonly at: string;
  /** The other end of a frame, stream or call. */
  readonly peer?: string;
  /** Identifies a frame or call at both ends, so that the chart can draw an arrow. */
  readonly message?: number;
  /** Set only for messages. */
  readonly direction?: 'sent' | 'arrived' | 'lost';
  /** The affected key, as `bucket/key`. */
  readonly key?: string;
  /** All affected keys of a batch or frame, including those that the text omits. */
  readonly keys?: readonly string[];
  /** The ID of the related attempt in the history. */
  readonly attempt?: number;
  /** The start time, if this entry marks the end of an operation. */
  readonly sinceMicros?: number;
  readonly text: string;
}

/** Builds the `key` or `keys` field of an entry. */
export function concerning(keys: Iterable<string>): Pick<TraceEntry, 'key' | 'keys'> {
  const [first, ...others] = new Set(keys);
  if (first === undefined) return {};
  return others.length === 0 ? { key: first } : { keys: [first, ...others] };
}

/** Returns true if the entry involves the key. */
export function concerns({ key, keys }: TraceEntry, name: string): boolean {
  return key === name || keys?.includes(name) === true;
}

/** A sink for entries. Without a trace, callers skip formatting entirely. */
export interface Trace {
  add(entry: TraceEntry): void;
}
