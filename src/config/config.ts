/**
 * The validated settings of a node. A configuration file uses the same names in snake_case, so `timeouts.requestMs` is written as
 * `timeouts.request_ms`. `schema.ts` has the bounds and defaults.
 *
 * The doc comments below become `docs/reference/configuration.md`, so write them for operators. Use a `@default` tag only for a default
 * that the schema doesn't have. Members and buckets are sorted by ID and name.
 */

import type { NodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { AccessConfig } from './access-config.ts';
import type { TlsConfig } from './tls-config.ts';

/** Where records are kept. `memory` forgets everything with the process: tests and caches only. */
export type StorageEngineKind = 'lsm' | 'btree' | 'memory';

/** How much is logged; each level includes those before it. */
export type LogLevel = 'fatal' | 'error' | 'warn' | 'info' | 'debug' | 'trace' | 'silent';

/** The complete, validated configuration of one node. */
export interface Config {
  readonly cluster: ClusterConfig;
  /**
   * The ID of the member that this process runs as.
   * @default the only member, if there is just one
   */
  readonly node: NodeId;
  /**
   * All members of the cluster, including this node. A cluster has 1 to 1,000 members.
   * @default one member, `n1` on 127.0.0.1
   */
  readonly members: readonly MemberConfig[];
  /**
   * Members of a running cluster that this node contacts in order to [be added](docs/operating/growing.md). A joining node ignores
   * `buckets`, `cluster` and the other entries of `members`. However, if you set `cluster.id`, it must match the cluster's ID.
   */
  readonly join: readonly SeedConfig[];
  /**
   * With `join`: the rest of the file, if the file names this node. Only a founding member uses it, and only while the cluster
   * has never changed.
   */
  readonly founding?: Pick<Config, 'cluster' | 'members' | 'buckets' | 'gossip'>;
  /**
   * The buckets of a new cluster, at most 1,000.
   * @default only the bucket `default`
   */
  readonly buckets: readonly Bucket[];
  readonly listen: ListenConfig;
  readonly tls: TlsConfig;
  readonly access: AccessConfig;
  readonly storage: StorageConfig;
  readonly timeouts: TimeoutConfig;
  readonly limits: LimitConfig;
  readonly dataTypes: DataTypeConfig;
  readonly peers: PeerConfig;
  readonly heartbeat: HeartbeatConfig;
  readonly failureDetector: FailureDetectorConfig;
  readonly gossip: GossipConfig;
  readonly hints: HintConfig;
  readonly reads: ReadConfig;
  readonly background: BackgroundConfig;
  readonly antiEntropy: AntiEntropyConfig;
  readonly tombstones: TombstoneConfig;
  readonly watch: WatchConfig;
  readonly clock: ClockConfig;
  readonly log: LogConfig;
}

/** These settings identify the cluster and are chosen when you create it. */
export interface ClusterConfig {
  /**
   * The name of the cluster. Nodes reject peers and contexts from a cluster with a different ID. Use 1 to 63 characters from `a-z`, `0-9`
   * and `-`.
   */
  readonly id: string;
  /**
   * The replication factor (N). More replicas tolerate [more failures](docs/concepts/consistency.md) and use proportionally more disk
   * space. `QUORUM` requests succeed with up to floor((N - 1) / 2) replicas down.
   * @default 3, or the number of members if there are fewer
   */
  readonly replication: number;
  /**
   * The number of partitions (Q) of the hash ring, a power of two from 8 to 65,536. More partitions spread the load more evenly but
   * enlarge the placement table. Plan for at least 40 per node, such as 16,384 for 100 nodes.
   */
  readonly partitions: number;
}

/**
 * Each entry describes one node. On the command line, pass `--member id@host[:client[:peer[:http]]][/zone][*weight]` once for each node.
 */
export interface MemberConfig {
  /** The permanent name of the node, which determines its positions on the ring. Use 1 to 63 characters from `a-z`, `0-9` and `-`. */
  readonly id: NodeId;
  /** The host name or IP address that peers and clients connect to, without a port. */
  readonly host: string;
  /** The gRPC port for clients. */
  readonly clientPort: number;
  /** The gRPC port for other nodes. Never expose it to clients. */
  readonly peerPort: number;
  /** The HTTP port for `/metrics`, `/healthz` and `/readyz`. */
  readonly httpPort: number;
  /**
   * The node's failure domain, such as a host, a rack or an availability zone. Kindred spreads the replicas of a key across zones. Give
   * nodes on the same machine the same zone, or that machine may hold two replicas of a key.
   * @default the member's ID
   */
  readonly zone: string;
  /** The node's share of the keys relative to other members, from 0.1 to 10. The node gets 160 ring positions per unit of weight. */
  readonly weight: number;
}

/** Each entry is the address of a member of a running cluster. */
export interface SeedConfig {
  /** The host name or IP address of the member. */
  readonly host: string;
  /** The member's peer port. */
  readonly peerPort: number;
}

/** These settings control how the node accepts connections. */
export interface ListenConfig {
  /**
   * The address that all three ports bind to. In a container, use `0.0.0.0` or `::`.
   * @default the member's `host`
   */
  readonly host: string;
  /**
   * The HTTP/2 implementation that serves clients. `own` is Kindred's implementation. `node` is the `node:http2` module of Node.js, which
   * uses several times as much CPU per call. Try `node` if a client has problems with `own`.
   */
  readonly http2: 'own' | 'node';
}

/** These settings control where and how the node stores records. */
export interface StorageConfig {
  /**
   * The storage engine, which is fixed for each data directory. `lsm` (LevelDB) is compact and writes small values fast. `btree` (LMDB)
   * has larger files and suits frequently written values of 10 KiB or more; see [Performance](docs/reference/performance.md). `memory`
   * loses all data when the process exits.
   */
  readonly engine: StorageEngineKind;
  /**
   * The data directory, which no other node may use. A node that finds it empty starts as a new store. Kindred expands a leading `~/`,
   * but not variables such as `$HOME`.
   * @default `./data/<node>`
   */
  readonly path: string;
  /**
   * What the node verifies before it opens the store. `full` checks every checksum and the tree structure at about 300 MB per second, and
   * the node doesn't start if it finds corruption. `quick` checks only the logs and suits very large stores. With `quick`, corruption
   * elsewhere shows up later as missing or corrupt records, and it can crash the `btree` engine.
   */
  readonly integrityCheck: 'full' | 'quick';
  /** The size of the in-memory cache of frequently read records. The default holds about 90,000 small records. 0 disables the cache. */
  readonly recordCacheBytes: number;
}

/** These settings limit how long requests and shutdown can take. */
export interface TimeoutConfig {
  /**
   * The timeout for requests that have no deadline. A longer timeout waits out slow replicas. A shorter one turns brief stalls into
   * writes with an unknown outcome.
   */
  readonly requestMs: number;
  /**
   * The longest deadline that a client can request. The node shortens longer deadlines to this value. It must be at least
   * `timeouts.request_ms`.
   */
  readonly requestMsMax: number;
  /**
   * How long before the client's deadline the node gives up, so that its error details still reach the client. The node uses 5% of the
   * deadline if that is longer. Allow at least one round trip to the farthest client. The margin must be less than half of
   * `timeouts.request_ms`.
   */
  readonly deadlineMarginMs: number;
  /** How long the node waits for requests in flight after SIGTERM. Give your process manager a longer stop timeout than this. */
  readonly drainMs: number;
}

/**
 * These settings limit requests, connections and the load on one node. [Limits](docs/reference/limits.md) describes what happens when a
 * client exceeds them.
 */
export interface LimitConfig {
  /** The maximum key size. It can't exceed 1,024 bytes, because of a limit in the `btree` engine. */
  readonly keyBytesMax: number;
  /** The maximum combined size of a value's content type and metadata. */
  readonly metadataBytesMax: number;
  /**
   * The maximum encoded size of a record, including all siblings. It must be at least twice the largest `value_bytes_max` of any bucket,
   * so that two concurrent writes fit.
   */
  readonly recordBytesMax: number;
  /** The maximum number of items in a batch. */
  readonly batchItemsMax: number;
  /** The maximum encoded size of a batch. */
  readonly batchBytesMax: number;
  /**
   * The maximum size of a gRPC message from a client. It must be at least 64 KiB larger than both the largest batch and the largest
   * value. Each open stream can buffer one message of this size.
   */
  readonly messageBytesMax: number;
  /**
   * The maximum size of a call's request headers, including the access token. The default fits a token that lists several hundred groups.
   */
  readonly headerBytesMax: number;
  /**
   * The maximum number of unfinished TLS handshakes and rejected connections on one port, capped at half of `limits.connections_max`. At
   * the limit, the node closes the oldest one. Keep in mind that all clients may reconnect at once after a restart.
   */
  readonly handshakesMax: number;
  /** How long a TLS handshake can take, and how long a rejected connection stays open. */
  readonly handshakeMsMax: number;
  /** The maximum number of concurrent calls on one client connection. */
  readonly streamsPerConnectionMax: number;
  /** The maximum number of client connections. The node closes additional connections as they open. */
  readonly connectionsMax: number;
  /** How long a connection can be idle before the node closes it gracefully. */
  readonly connectionIdleMs: number;
  /**
   * How old a connection can get before the node closes it gracefully, which lets load balancers redistribute clients. Calls then have 30
   * seconds to finish, and the node ends long-lived streams after 15 seconds.
   */
  readonly connectionAgeMs: number;
  /**
   * The maximum number of requests in flight. The node rejects additional requests with `RESOURCE_EXHAUSTED`. To size it, multiply your
   * throughput by your highest normal latency.
   */
  readonly requestsInFlightMax: number;
  /**
   * How long a request can wait in the queue of an overloaded node before it is rejected with `RESOURCE_EXHAUSTED`. A lower value gives
   * faster responses under overload and rejects more requests. Bursts of up to 100 ms are never rejected.
   */
  readonly queueMsMax: number;
  /**
   * The maximum total size of the requests in flight. A quarter of the process's memory is a good value. It must be at least
   * `limits.message_bytes_max`.
   */
  readonly bytesInFlightMax: number;
  /** The maximum number of operations in flight on one `Pipeline` stream. At the limit, the node stops reading from the stream. */
  readonly pipelineOperationsMax: number;
}

/** This setting limits [counters, sets and maps](docs/develop/data-types.md). */
export interface DataTypeConfig {
  /**
   * The maximum total number of members and fields in one CRDT, up to 10,000. Large values are slower to update, because each update
   * rewrites the whole value.
   */
  readonly membersMax: number;
}

/** These settings control the connections between nodes. */
export interface PeerConfig {
  /**
   * The maximum amount of data queued for one peer. When the queue is full, sends fail immediately. It must be at least
   * `peers.frame_bytes_max`.
   */
  readonly queueBytesMax: number;
  /**
   * The maximum size of a frame between nodes. It must be at least (N + 1) × `limits.record_bytes_max` + 64 KiB, because replicas never
   * reject the merge of concurrent writes.
   */
  readonly frameBytesMax: number;
  /** The initial delay before the node reconnects to a peer. The delay doubles after each attempt, with jitter. */
  readonly reconnectMs: number;
  /**
   * The maximum delay between reconnection attempts. A peer that has recovered may wait this long for a connection. It must be at least
   * `peers.reconnect_ms`.
   */
  readonly reconnectMsMax: number;
}

/** Nodes exchange heartbeats to detect failures. */
export interface HeartbeatConfig {
  /** The interval between heartbeats to each peer. */
  readonly intervalMs: number;
}

/** The [failure detector](docs/internals/failure-detection.md) computes a suspicion level, phi, that rises while a peer is silent. */
export interface FailureDetectorConfig {
  /**
   * The phi at which a peer becomes suspect, so that reads prefer other replicas. A phi of 5 means that only one heartbeat in 100,000 is
   * this late.
   */
  readonly suspectPhi: number;
  /**
   * The phi at which a peer is declared failed, unless an indirect probe reaches it. A higher value causes fewer false alarms but detects
   * failures later. It must be at least `failure_detector.suspect_phi`.
   */
  readonly failedPhi: number;
  /**
   * How much extra silence the detector tolerates, to allow for process pauses, load and packet loss. A silent peer becomes suspect after
   * about this time plus 900 ms. It must be at least `heartbeat.interval_ms`.
   */
  readonly acceptablePauseMs: number;
  /**
   * The minimum standard deviation that the detector assumes for heartbeat intervals. With a lower value, a brief delay can make a very
   * regular peer suspect.
   */
  readonly deviationMsMin: number;
  /** The number of heartbeat intervals that the detector remembers for each peer. The default covers about eight minutes. */
  readonly samplesMax: number;
  /** The timeout for an indirect probe of a suspect peer. Allow at least one and a half round trips. */
  readonly probeTimeoutMs: number;
  /**
   * How long a peer can stay suspect if other nodes can reach it but this node can't. After that, this node treats it as failed. It must
   * be at least `failure_detector.probe_timeout_ms`.
   */
  readonly suspicionMs: number;
  /**
   * The number of peers that a node monitors directly when the cluster has more than twice this many members. For the remaining peers, it
   * relies on other nodes. A higher value costs more heartbeats and gives each failure more observers.
   */
  readonly watchedMax: number;
}

/** Nodes use gossip to spread their own state and the failures that they detect. */
export interface GossipConfig {
  /**
   * The average interval between gossip rounds, which varies randomly by up to 50%. A shorter interval spreads changes faster and sends
   * more messages.
   */
  readonly intervalMs: number;
  /** The maximum size of a gossip message. Updates that don't fit are sent in later rounds, oldest first. */
  readonly messageBytesMax: number;
  /**
   * The IDs of members that nodes contact slightly more often, so that separated groups of nodes find each other. If the list is empty,
   * Kindred uses the first three members by ID.
   */
  readonly seeds: readonly string[];
}

/** A node keeps [hints](docs/concepts/staying-in-sync.md) for replicas that are unavailable, and replays them later. */
export interface HintConfig {
  /**
   * The maximum total size of the hints on this node. At the limit, the node rejects writes that need a hint to reach their consistency
   * level, and leaves other missed writes to anti-entropy. A higher limit covers longer outages.
   */
  readonly bytesMax: number;
  /**
   * How long the node keeps a hint before it drops the hint and leaves the repair to anti-entropy. Hints that counted toward a write's
   * consistency level don't expire.
   */
  readonly ageMsMax: number;
  /**
   * How fast this node replays hints to a replica that has recovered. All peers replay at the same time. A higher rate syncs the replica
   * sooner but leaves less of its disk bandwidth for clients.
   */
  readonly replayBytesPerSecond: number;
}

/** These settings trade extra read work for lower latency and faster repair. */
export interface ReadConfig {
  /**
   * When a replica takes this many times its usual latency to respond, the coordinator sends a hedged read to one more replica. A lower
   * factor reduces tail latency and causes more reads. 0 disables hedging.
   */
  readonly hedgeFactor: number;
  /** The minimum delay before a hedged read. */
  readonly hedgeMsMin: number;
  /** The probability, from 0 to 1, that a read below `QUORUM` triggers a background read repair of all replicas. */
  readonly repairChance: number;
}

/** This setting controls the garbage collection of deleted and expired values. */
export interface TombstoneConfig {
  /**
   * The minimum time that a node keeps a tombstone, counted only while the node runs. A longer grace period uses more disk space, and a
   * shorter one leaves less time for delayed messages. It must be at least `timeouts.request_ms_max` plus 10 seconds, and at least four
   * times `hints.age_ms_max`. A node that is down for longer keeps its data, because garbage collection of its partitions waits for it.
   */
  readonly graceMs: number;
}

/**
 * These settings limit hint replay, repair and anti-entropy. Background work
 * [slows down automatically](docs/adr/0017-background-work-yields-but-never-starves.md) when clients keep the node busy.
 */
export interface BackgroundConfig {
  /**
   * The combined bandwidth of hint replay and repair. Anti-entropy has a separate budget of the same size. A higher limit syncs replicas
   * sooner but leaves less disk and network bandwidth for clients.
   */
  readonly bytesPerSecond: number;
  /**
   * The same limit in keys, which matters for small records. Merkle tree rebuilds and scans can read 20 times as many keys. This setting
   * also determines the speed of [membership changes](docs/operating/growing.md).
   */
  readonly keysPerSecond: number;
  /** The fraction of both limits that background work keeps when clients saturate the node. With 1, background work never slows down. */
  readonly shareMin: number;
}

/** [Anti-entropy](docs/internals/anti-entropy.md) finds and repairs differences between replicas in the background. */
export interface AntiEntropyConfig {
  /**
   * Whether this node starts anti-entropy exchanges automatically. Without them, some differences are never repaired and tombstones are
   * never collected. The node still maintains its Merkle trees and responds to its peers.
   */
  readonly enabled: boolean;
  /**
   * The approximate interval between exchanges with each peer. A shorter interval repairs differences sooner. Each exchange costs a few
   * hundred bytes and an fsync, even if nothing differs.
   */
  readonly intervalMs: number;
  /**
   * How often the node rebuilds each Merkle tree from disk. A shorter interval finds disk corruption sooner, but each cycle reads all the
   * data.
   */
  readonly rebuildIntervalMs: number;
}

/** A node keeps a log of recent changes so that an interrupted [watch](docs/develop/watches.md) can resume. */
export interface WatchConfig {
  /**
   * The memory for the change log. The default holds about a million keys, and the log uses no memory until a client starts a watch. A
   * client that falls further behind receives a gap.
   */
  readonly logBytes: number;
  /** How long the node keeps the change log after the last watch ends. */
  readonly keepMs: number;
}

/** This setting limits how far a node trusts the clocks of its peers. */
export interface ClockConfig {
  /** If a peer's clock is ahead by more than this, the node reports it and doesn't advance its own clock to match. */
  readonly aheadMsMax: number;
}

/** These settings control the node's log. */
export interface LogConfig {
  /** The lowest severity to log: `fatal`, `error`, `warn`, `info`, `debug`, `trace` or `silent`. `debug` logs every connection. */
  readonly level: LogLevel;
  /**
   * The log format: `pretty` for people, or `json` for log collectors.
   * @default `pretty` on a terminal, otherwise `json`
   */
  readonly format: 'pretty' | 'json';
}

/** The member that this node is. */
export function ownMember(config: Config): MemberConfig {
  const own = config.members.find((member) => member.id === config.node);
  if (own === undefined) throw new Error(`assertion failed: node ${config.node} is no member`);
  return own;
}

/**
 * What all nodes of a cluster must agree on, as canonical JSON: sorted, no spaces, equal text exactly when equal. Peers
 * compare it when a link opens; {@link configurationDifferences} then says what differs.
 */
export function canonicalConfiguration(config: Pick<Config, 'buckets' | 'cluster' | 'members'>): string {
  const { buckets, cluster, members } = config;
  return canonicalJson(asWritten({ buckets, cluster, members }));
}

/** A configuration, or a part of one, with the names that a configuration file uses (`request_ms`). It can be pasted into one. */
export function asWritten(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(asWritten);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([name, member]) => [
      name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`),
      asWritten(member),
    ]),
  );
}

/**
 * The fields in which two canonical configurations differ, one line each: `members.n2.zone: "a" here, "b" there`. Empty
 * when they are equal. At most 20 lines, the rest counted in a last one. Throws SyntaxError when one is not JSON.
 */
export function configurationDifferences(here: string, there: string): string[] {
  const ours = flatten(JSON.parse(here));
  const theirs = flatten(JSON.parse(there));
  const lines: string[] = [];
  for (const path of [...new Set([...ours.keys(), ...theirs.keys()])].sort()) {
    const left = ours.get(path);
    const right = theirs.get(path);
    if (left !== right) lines.push(`${path}: ${left ?? 'absent'} here, ${right ?? 'absent'} there`);
  }
  const shown = lines.slice(0, DIFFERENCES_SHOWN_MAX);
  if (lines.length > shown.length) shown.push(`and ${lines.length - shown.length} more`);
  return shown;
}

const DIFFERENCES_SHOWN_MAX = 20;

/** JSON with sorted member names. `undefined` members are left out, as JSON.stringify does. */
function canonicalJson(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(canonicalJson).join(',')}]`;
  if (typeof value === 'object' && value !== null) {
    const members = Object.entries(value)
      .filter(([, member]) => member !== undefined)
      .sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0))
      .map(([name, member]) => `${JSON.stringify(name)}:${canonicalJson(member)}`);
    return `{${members.join(',')}}`;
  }
  return JSON.stringify(value);
}

/** Leaves by path. Items of a list go by their id or name, so that a missing member does not shift all that follow. */
function flatten(value: unknown, path = '', into: Map<string, string> = new Map()): Map<string, string> {
  if (typeof value !== 'object' || value === null) {
    into.set(path, JSON.stringify(value));
    return into;
  }
  for (const [index, member] of Object.entries(value)) {
    const name = Array.isArray(value) ? String(member?.id ?? member?.name ?? index) : index;
    flatten(member, path === '' ? name : `${path}.${name}`, into);
  }
  return into;
}
