/**
 * Divides a node's file descriptors among its components. Storage and peer connections take priority, because
 * a store that can't open a file stops the node. The client port and the HTTP API share the rest.
 */

export interface StorageDescriptors {
  /** The value files that stay open for reading. */
  readonly valueFiles: number;
  /** The number of table files that RocksDB keeps open. */
  readonly tables: number;
}

export interface DescriptorDemand {
  readonly members: number;
  /** The configured limit of the client port. */
  readonly clients: number;
  /** The configured limit of the HTTP API, or 0 if the API is off. */
  readonly api: number;
}

/** The maximum number of incoming connections of each kind. */
export interface ConnectionPlan {
  readonly clients: number;
  readonly api: number;
  /** The HTTP port's additional connections, for health probes and scrapers. */
  readonly monitoring: number;
  readonly peers: number;
}

export const raiseDescriptorLimit =
  'Raise the file descriptor limit (ulimit -n, or LimitNOFILE with systemd), then restart the node';

/** The descriptors for Node.js, listeners, logs, the engine's own files, and files that are open only briefly. */
const fixedDescriptors = 96;
/** Each peer uses this many connections in each direction: one for each of its four channels, and one for reconnecting. */
const connectionsPerPeer = 5;
/**
 * The minimum number of connections. An operator must be able to connect, no matter how low the descriptor
 * limit is.
 */
const connectionsMin = 8;

export function planStorageDescriptors(limit: number): StorageDescriptors {
  return {
    valueFiles: Math.min(256, Math.ceil(limit / 16)),
    // Keeping tables open only makes the engine faster. If the limit is low, give tables a smaller share to
    // leave more room for connections.
    tables: Math.floor(limit / (limit < 4096 ? 16 : 4)),
  };
}

export function planConnections(limit: number, { members, clients, api }: DescriptorDemand): ConnectionPlan {
  const { valueFiles, tables } = planStorageDescriptors(limit);
  const spare = Math.ceil(limit / 16);
  const outgoing = members * connectionsPerPeer;
  // The peer port's spare connections are for nodes that are waiting to join.
  const peers = outgoing + Math.min(512, spare);
  const monitoring = Math.min(64, spare);
  const left = limit - fixedDescriptors - valueFiles - tables - outgoing - peers - monitoring;
  const fitted = (wanted: number): number =>
    Math.min(wanted, Math.max(connectionsMin, Math.floor((left * wanted) / (clients + api))));
  return { clients: fitted(clients), api: fitted(api), monitoring, peers };
}
