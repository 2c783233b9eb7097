/** The messages of the Playground's control API. The console imports this file too, so it must not import anything. */

export const NODE_ACTIONS = [
  'kill',
  'stop',
  'start',
  'pause',
  'slow',
  'resume',
  'remove',
  'replace',
] as const;
/** The highest load, in requests per second. */
export const LOAD_RATE_MAX = 500;
/**
 * The maximum round-trip time between regions. It exceeds the 300 ms that Kindred supports, so that users can
 * experiment with slower links.
 */
export const DELAY_MS_MAX = 2000;

export interface NodeAction {
  readonly kind: (typeof NODE_ACTIONS)[number];
  readonly node: string;
}

/** The body of `POST /playground/actions`. */
export type Action =
  | NodeAction
  | { readonly kind: 'add'; readonly region?: string | undefined }
  /** Sets the round-trip time between regions. */
  | { readonly kind: 'delay'; readonly ms: number }
  | { readonly kind: 'heal' }
  | { readonly kind: 'conflict' }
  /** Cuts `nodes` off from all other nodes. The list can also name one region to isolate, or two regions to separate. */
  | { readonly kind: 'cut'; readonly nodes: readonly string[] }
  | { readonly kind: 'load'; readonly rate: number };

export interface ActionResult {
  /** The key that `conflict` wrote in the default bucket. */
  readonly key?: string;
}

export type PeerState = 'up' | 'suspect' | 'failed';

/** The kinds of events that the nodes report. */
export type ReportKind =
  | PeerState
  | 'hints'
  | 'handoff'
  | 'read-repair'
  | 'anti-entropy'
  | 'siblings'
  | 'caught-up'
  | 'membership'
  | 'rebalanced'
  | 'exit'
  | 'error';

export interface TimelineEvent {
  readonly id: number;
  readonly kind: Action['kind'] | ReportKind;
  /** When the event first happened, in milliseconds since the Unix epoch. */
  readonly atMs: number;
  readonly text: string;
  /** The node that the event is about. */
  readonly node?: string | undefined;
  /** The key in the default bucket that the event is about. */
  readonly key?: string | undefined;
}

export interface PlaygroundNode {
  readonly id: string;
  readonly process: 'starting' | 'ready' | 'paused' | 'stopping' | 'stopped';
  /** Whether the member was started by hand. The Playground can't control it, and `process` reflects its peers' view. */
  readonly isExternal: boolean;
  readonly hasSlowDisk: boolean;
  readonly region?: string | undefined;
  /** The nodes that this node can't reach because of a cut. */
  readonly cutFrom: readonly string[];
  /** How this node sees its peers, and how many hints it holds for each. The list is empty unless the node is running. */
  readonly peers: readonly { readonly id: string; readonly state: PeerState; readonly hints: number }[];
}

export interface LoadCounts {
  readonly succeeded: number;
  /** Includes the writes whose outcome is unknown. */
  readonly failed: number;
}

export interface LoadState extends LoadCounts {
  readonly rate: number;
  /** The number of failed writes that may have been applied. */
  readonly unknown: number;
  /** The counts for each of the last 60 complete seconds, oldest first. */
  readonly seconds: readonly LoadCounts[];
  /** The latest failure, if it happened within those seconds. */
  readonly lastError: string | undefined;
}

export interface PlaygroundRegion {
  readonly name: string;
  /**
   * The largest replication lag of the region's running nodes behind the other regions, or `undefined` if it
   * is unknown.
   */
  readonly lagMs?: number | undefined;
}

export interface RegionsState {
  /** The regions that have nodes, sorted by name. */
  readonly list: readonly PlaygroundRegion[];
  /** The round-trip time between two regions. */
  readonly delayMs: number;
  /** A description of each cut, such as "us cannot reach eu". */
  readonly cuts: readonly string[];
}

export interface PlaygroundState {
  readonly kind: 'state';
  readonly nodes: readonly PlaygroundNode[];
  /** The sets of nodes that can reach each other, largest first. There is one set unless the network is cut. */
  readonly sides: readonly (readonly string[])[];
  /** Undefined unless the cluster has several regions. */
  readonly regions?: RegionsState | undefined;
  readonly isChanging: boolean;
  readonly load: LoadState;
  /** The latest events, oldest first. */
  readonly events: readonly TimelineEvent[];
  /** Why the nodes' counters can't be read. */
  readonly problem: string | undefined;
}

/** The response to `GET /playground/state`. A denial has status 200, so that a browser doesn't log it as an error. */
export type StateResponse = PlaygroundState | { readonly kind: 'denied'; readonly problem: string };
