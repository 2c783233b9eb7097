/** A cluster layout, a log and metrics for tests of hinted handoff. */

import type { ClusterLayout } from '../../../src/config/cluster-layout.ts';
import type { ClusterMap, PartitionOwners } from '../../../src/core/cluster-map/cluster-map.ts';
import { type NodeId, nodeId } from '../../../src/core/identity.ts';
import type { Bucket } from '../../../src/core/layout/bucket.ts';
import { bucketNameOf } from '../../../src/core/layout/record-key.ts';
import { createLogger, type Logger } from '../../../src/observe/log.ts';
import type { Metrics } from '../../../src/observe/metrics.ts';

/** The values that the layout reports. A test may change them at any time. */
export interface HintLayoutState {
  readonly members?: readonly string[];
  /** If set, the cluster has regions, and these nodes are in another one. */
  readonly remote?: readonly string[];
  readonly bucket?: Bucket;
  readonly isLeaving?: () => boolean;
  readonly lost?: readonly NodeId[];
  readonly settled?: ClusterMap['settled'];
  readonly mapVersion?: () => number;
  readonly ownersOf?: (recordKey: Uint8Array) => Partial<PartitionOwners> | undefined;
}

/** The layout of a node named `self` during a membership change. `adopt` only notifies the listeners. */
export function hintLayout(state: HintLayoutState = {}): ClusterLayout & { adopt(): void } {
  const listeners: (() => void)[] = [];
  return {
    self: { id: nodeId('self') },
    region: state.remote && 'here',
    regionOf: (node: string) => state.remote && (state.remote.includes(node) ? 'there' : 'here'),
    get map() {
      const change = { step: state.isLeaving?.() ? 'cleanup' : 'copy', without: state.lost };
      return { present: { members: [] }, change, settled: state.settled };
    },
    get version() {
      return state.mapVersion?.() ?? 1;
    },
    isMember: (node: string) => state.members?.includes(node) ?? true,
    bucketOf: (key: Uint8Array) => (bucketNameOf(key) === state.bucket?.name ? state.bucket : undefined),
    ownersOfKey: (key: Uint8Array) => {
      const owners = state.ownersOf?.(key);
      return owners && { replicas: [], groups: [], learners: [], ...owners };
    },
    onChange: (listener: () => void) => listeners.push(listener),
    adopt: () => {
      for (const listener of listeners) listener();
    },
  } as unknown as ClusterLayout & { adopt(): void };
}

/** Records what hinted handoff logs and counts, as `peer count` or `peer reason`. */
export class HintReports {
  readonly replayed: string[] = [];
  readonly dropped: string[] = [];
  readonly warnings: string[] = [];
  readonly errors: unknown[] = [];
  readonly metrics: Pick<Metrics, 'hintsReplayed' | 'hintsDropped'> = {
    hintsReplayed: (node: string) => ({ add: (count: number) => this.replayed.push(`${node} ${count}`) }),
    hintsDropped: (node: string, why: string) => ({ add: () => this.dropped.push(`${node} ${why}`) }),
  } as unknown as Metrics;
  readonly log: Logger = createLogger(
    { level: 'debug', format: 'json' },
    { node: 'self', target: { write: (line) => this.#logged(line) } },
  );

  #logged(line: string): void {
    const { level, peer, count, error } = JSON.parse(line);
    if (error !== undefined) this.errors.push(error);
    if (level === 'warn') this.warnings.push(count === undefined ? peer : `${peer} ${count}`);
  }
}
