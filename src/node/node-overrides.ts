/** The parts of a node that tests and the simulator may replace with versions in memory. */

import type { ClusterMap } from '../core/cluster-map/cluster-map.ts';
import type { Env } from '../env/env.ts';
import type { Network } from '../env/network.ts';
import type { startServer } from '../grpc-server/server.ts';
import type { startHttp } from '../observe/http.ts';
import type { Logger } from '../observe/log.ts';
import type { EpochClosingOptions } from '../repair/epoch-closing.ts';
import type { Quarantine } from '../storage/data-directory/quarantine.ts';
import type { OpenEngine } from '../storage/engine.ts';

/** How a node opens the port for clients: with sockets, or for clients in the same process. */
export type OpenClientPort = typeof startServer;
/** How a node opens the port for metrics and probes. */
export type OpenHttpPort = typeof startHttp;

export interface NodeOverrides {
  readonly env?: Env;
  readonly network?: Network;
  readonly openEngine?: OpenEngine;
  /** Moves a data directory out of the way because its data are outdated. */
  readonly quarantine?: Quarantine;
  readonly openClientPort?: OpenClientPort;
  readonly openHttpPort?: OpenHttpPort;
  /** Default: nothing is logged. */
  readonly log?: Logger;
  /** The newest storage format that the node reads. Default: that of this release. Tests use it to imitate a later release. */
  readonly newestFormat?: number;
  /** When epochs are closed. Default: by the grace of tombstones. */
  readonly epochClosing?: EpochClosingOptions;
  /** The map that the node heard when it was added to a cluster. */
  readonly joined?: ClusterMap;
  /** Metrics of the process too (memory, CPU, event loop). Only where one node is one process. */
  readonly processMetrics?: boolean;
}
