/** The parts of a node that tests and the simulator can replace with in-memory versions. */

import type { ClusterMap } from '../core/cluster-map/cluster-map.ts';
import type { FoundingRecord } from '../core/cluster-uid.ts';
import type { Env } from '../env/env.ts';
import type { Network } from '../env/network.ts';
import type { startServer } from '../grpc-server/server.ts';
import type { startHttp } from '../observe/http.ts';
import type { Logger } from '../observe/log.ts';
import type { Tracer } from '../observe/tracing/span.ts';
import type { EpochClosingOptions } from '../repair/epoch-closing.ts';
import type { MeasureSpace } from '../storage/data-directory/disk-space.ts';
import type { Quarantine } from '../storage/data-directory/quarantine.ts';
import type { OpenEngine } from '../storage/engine.ts';

export type OpenClientPort = typeof startServer;
export type OpenHttpPort = typeof startHttp;

/** Controls the wait of an empty store for its cluster. */
export interface ClusterWait {
  /** Ends the wait with the signal's reason. */
  readonly signal: AbortSignal;
  readonly onWaiting: (reason: string) => void;
  /** Set while the store searches for its cluster. See `ClusterSearch.init`. */
  init?: () => Promise<boolean>;
}

export interface NodeOverrides {
  /** `Node.start` sets this. A test that only wires a node omits it, and the store then opens without a cluster. */
  readonly clusterWait?: ClusterWait;
  readonly env?: Env;
  readonly network?: Network;
  /** Intercepts the peer traffic. `kindred dev` uses it to cut the network. */
  readonly wrapNetwork?: (network: Network) => Network;
  readonly openEngine?: OpenEngine;
  readonly measureSpace?: MeasureSpace;
  /** Moves an outdated data directory out of the way. */
  readonly quarantine?: Quarantine;
  readonly openClientPort?: OpenClientPort;
  readonly openHttpPort?: OpenHttpPort;
  /** By default, nothing is logged. */
  readonly log?: Logger;
  /** By default, nothing is traced. */
  readonly tracer?: Tracer | undefined;
  /** The newest storage format that the node can read. Tests set it to imitate another release. */
  readonly newestFormat?: number;
  /** Controls vector clock compaction. By default, it uses the tombstone grace period. */
  readonly epochClosing?: EpochClosingOptions;
  /** The map that the node received when it joined the cluster. */
  readonly joined?: ClusterMap;
  /** The founding record that came with that map. */
  readonly joinedRecord?: FoundingRecord | undefined;
  /** Opens the client port while an empty store waits for other members. By default, the port stays closed. */
  readonly openWaitingPort?: OpenClientPort;
  /** Has the effect of `storage.offline_upgrade`, for a parent process that starts all nodes together. */
  readonly offlineUpgrade?: boolean;
  /** Cancels a migration of the data directory. `Node.start` then rejects with the signal's reason. */
  readonly migrationSignal?: AbortSignal;
  /** The node's share of the process's file descriptors. By default, only the settings limit its connections. */
  readonly descriptorsMax?: number;
  /** Returns the share of memory that is free, from 0 to 1. The caches stop growing while it's low. By default, they ignore it. */
  readonly freeMemoryShare?: (() => number) | undefined;
  /** Also exports memory, CPU and event loop metrics. Use it only if the process runs a single node. */
  readonly processMetrics?: boolean;
}
