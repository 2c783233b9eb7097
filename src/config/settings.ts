/**
 * Declares every setting: its name in the configuration file, its type, its bounds, its default and its description. The `Config` type,
 * the environment variables and `docs/reference/configuration.md` all derive from this file. `relations.ts` has the constraints
 * between settings.
 *
 * The doc comments become the reference page, so write them for operators. Use `@default` only to describe a default that the schema
 * doesn't have. The `@remarks` of a list introduce the table of its fields.
 */

import * as z from 'zod';
import { shardsMax } from '../core/layout/machines.ts';
import { budgetBytesMin } from './memory-budget.ts';
import { host, hostPattern, id, origin, regionName } from './name-types.ts';

const kib = 1024;
const mib = 1024 * kib;
const gib = 1024 * mib;
const hourMs = 3_600_000;
const dayMs = 24 * hourMs;

const readLevels = [
  'one',
  'two',
  'three',
  'quorum',
  'all',
  'local-one',
  'local-quorum',
  'each-quorum',
  'linearizable',
] as const;

const integer = (min: number, max: number) => z.int().min(min).max(max);
const port = () => integer(1, 65_535);
const text = () => z.string().min(1);
const requirement = () => z.enum(['off', 'optional', 'required']);

// A file may omit a whole section, so each of its fields must be optional or have a default.
const section = <Fields extends z.ZodRawShape>(fields: Fields) =>
  z.strictObject(fields).prefault({} as never);

const list = <Fields extends z.ZodRawShape>(itemsMax: number, fields: Fields) =>
  z.array(z.strictObject(fields)).max(itemsMax).default([]);

/** The schema of a configuration file. */
export const settings = z.strictObject({
  /** These settings identify the cluster. You choose them when you create the cluster. */
  cluster: section({
    /**
     * The name of the cluster. Nodes reject peers and contexts from a cluster with a different ID. Use 1 to 63 characters from `a-z`, `0-9`
     * and `-`.
     */
    id: id().default('kindred'),
    /**
     * The replication factor (N). With more replicas, the cluster tolerates [more failures](docs/concepts/consistency.md) but uses
     * proportionally more disk space. `QUORUM` requests can tolerate up to floor((N - 1) / 2) unavailable replicas.
     * @default 3, or the number of entries in `members` if there are fewer
     */
    replication: integer(1, 15).optional(),
    /**
     * The number of partitions (Q) in the hash ring, a power of two from 8 to 65,536. More partitions spread the load more evenly
     * but make the placement table larger. Plan for at least 40 partitions per node or shard. The default is enough for 100 of them.
     */
    partitions: integer(8, 65_536)
      .refine((count) => (count & (count - 1)) === 0, 'must be a power of two')
      .default(4096),
  }),

  /**
   * This node's member ID. If the member has shards, its ID runs all of them, and the ID of a shard runs only that shard.
   * @default the only member, if there is just one
   */
  node: id().optional(),

  /**
   * All members of the cluster, including this node. A cluster has 1 to 1,000 members, counting each shard as one.
   * @default one member, `n1` on 127.0.0.1
   * @remarks Each entry describes one node. On the command line, pass `--member id@host[:client[:peer[:http]]][/zone][*weight][#shards]` once for
   * each node.
   */
  members: list(1000, {
    /** The permanent name of the node, which determines its positions on the ring. Use 1 to 63 characters from `a-z`, `0-9` and `-`. */
    id: id(),
    /** The host name or IP address that peers and clients connect to, without a port. */
    host: host(),
    /** The gRPC port for clients. */
    client_port: port().default(7400),
    /** The gRPC port for other nodes. Never expose it to clients. */
    peer_port: port().default(7500),
    /** The HTTP port for `/metrics`, `/healthz` and `/readyz`. */
    http_port: port().default(7600),
    /**
     * The node's [region](docs/concepts/regions.md), which can never change. Either all members have a region, or none does.
     * @default none
     */
    region: regionName().optional(),
    /**
     * The node's failure domain, such as a host, a rack or an availability zone. Kindred spreads the replicas of a key across
     * zones. Put nodes that share a machine in the same zone. Otherwise, that machine may hold two replicas of a key.
     * @default the member's ID
     */
    zone: z
      .string()
      .regex(/^[a-zA-Z0-9_.-]{1,63}$/, 'must be 1 to 63 of a-z, A-Z, 0-9, _, . and -')
      .optional(),
    /** The node's share of the keys relative to other members, from 0.1 to 10. The node gets 160 ring positions per unit of weight. */
    weight: z.number().min(0.1).max(10).default(1),
    /**
     * The number of [shards](docs/operating/running.md#machines-with-many-cores) that this machine runs, usually one per core. Each shard
     * is a process with its own store. The shards also use the `shards` ports that follow each of the three ports. To change the
     * number, replace the machine.
     * @default 1
     */
    shards: integer(1, shardsMax).optional(),
  }),

  /**
   * The members that this node contacts in order to [join a running cluster](docs/operating/growing.md). A joining node ignores
   * `buckets`, `cluster` and the other nodes' entries in `members`. However, a `cluster.id` other than the default must match the
   * cluster's ID.
   * @remarks Each entry is the address of a member of a running cluster.
   */
  join: list(100, {
    /** The host name or IP address of the member. */
    host: host(),
    /** The member's peer port. */
    peer_port: port().default(7500),
  }),

  /**
   * What a node with an empty data directory does if it reaches no member that has data.
   * @default `existing`, or `standalone` without `members` and `join`
   * @remarks With `existing`, the node waits for such a member, or for `kindred cluster init`. With `standalone`, a single machine founds
   * its cluster at once, and can't add members. With `new`, empty nodes found a cluster without that command if they are a majority of
   * the machines, or half of them including the one whose ID sorts first. They do so again after losing their disks, so use `new` only
   * for data that you can discard, or for a single start.
   */
  initial_cluster_state: z.enum(['existing', 'standalone', 'new']).optional(),

  /**
   * Whether the node may serve other hosts without [TLS and authenticated callers](docs/operating/security.md). Anyone who can reach
   * such a node can read and change all data. A node that listens only on a loopback address doesn't need this setting.
   */
  insecure: z.boolean().default(false),

  /**
   * The buckets of a new cluster, at most 1,000.
   * @default only the bucket `default`
   * @remarks Each entry describes one bucket. The bucket `default` always exists, so list it only to change its settings. Buckets
   * don't inherit settings from `default`. For help choosing settings, see [Bucket types](docs/concepts/bucket-types.md) and
   * [Consistency](docs/concepts/consistency.md).
   */
  buckets: list(1000, {
    /** The name of the bucket. Use 1 to 64 characters from `a-z`, `0-9`, `_`, `.` and `-`. */
    name: z.string().regex(/^[a-z0-9_.-]{1,64}$/, 'must be 1 to 64 of a-z, 0-9, _, . and -'),
    /**
     * The bucket's replication factor (N). In a configuration file, it can't exceed `cluster.replication`.
     * @default the value of `cluster.replication`
     */
    replication: integer(1, 15).optional(),
    /**
     * The number of replicas in each region, such as `{ eu: 3, us: 3 }`, up to 15 in total. A region that isn't listed stores none of
     * the bucket's data.
     * @default `replication` replicas in the region of the first member
     */
    copies: z.record(regionName(), integer(0, 15)).optional(),
    /**
     * The region whose replicas normally lead the keys of a linearizable bucket. Requests are fastest in that region.
     * @default the region with the most copies, or the first by name in a tie
     */
    leader_region: regionName().optional(),
    /**
     * The consistency level of reads that don't specify one: `one`, `two`, `three`, `quorum`, `all`, `local-one`, `local-quorum` or
     * `each-quorum`.
     */
    read_level: z.enum(readLevels).default('quorum'),
    /** The consistency level of writes that don't specify one. It can be any read level, or `any`. */
    write_level: z.enum(['any', ...readLevels]).default('quorum'),
    /**
     * How durable a write is once it is acknowledged. With `sync-quorum`, every replica that counts toward the consistency level
     * has synced the write to disk. With `sync-one`, the coordinating replica has synced it. With `buffered`, the write survives a
     * process crash but not a machine crash.
     */
    durability: z.enum(['buffered', 'sync-one', 'sync-quorum']).default('sync-quorum'),
    /** Whether fallback nodes count toward a write's consistency level. They count with `sloppy`, but not with `strict`. */
    handoff: z.enum(['strict', 'sloppy']).default('strict'),
    /**
     * How the bucket handles concurrent writes. `siblings` keeps all of them. `last-write-wins` keeps the one with the latest
     * timestamp and silently discards the rest. [`linearizable`](docs/develop/linearizable.md) applies all writes in a single order
     * and uses a dedicated consistency level.
     */
    conflict_policy: z.enum(['siblings', 'last-write-wins', 'linearizable']).default('siblings'),
    /** What a write without a context does to an existing value: `overwrite`, `add-sibling` or `reject`. */
    blind_write: z.enum(['overwrite', 'add-sibling', 'reject']).default('overwrite'),
    /**
     * The warning threshold for siblings. Once a key has this many siblings, the node logs a warning, and counts the key's reads and
     * writes in its metrics.
     */
    siblings_warn: integer(2, 1000).default(25),
    /**
     * The maximum number of siblings per key. Kindred rejects a client write that would exceed this limit, but never rejects a
     * merge between replicas. The limit must be at least `siblings_warn`.
     */
    siblings_max: integer(2, 1000).default(100),
    /**
     * The default TTL for puts that don't specify an expiration. If you don't set a TTL, values are kept until they are deleted.
     * @default none
     */
    ttl_ms: integer(1, 10 * 365 * dayMs).optional(),
    /** The maximum size of a value, up to 1 MiB. */
    value_bytes_max: integer(1, mib).default(mib),
    /**
     * The number of puts and deletes that the history of each key keeps, including the latest. A history is limited to about 1 MiB, and
     * every write of the key copies it.
     * @default none
     */
    history: integer(1, 1000).optional(),
    /**
     * How long the history keeps a write after it has been replaced. A deleted key takes up space for this long. The setting has no
     * effect without `history`.
     * @default `604800000` (seven days)
     */
    history_ms: integer(1000, 10 * 365 * dayMs).optional(),
  }),

  /** These settings control how the node accepts connections. */
  listen: section({
    /**
     * The address that all three ports bind to. In a container, use `0.0.0.0` or `::`.
     * @default the member's `host`
     */
    host: host().optional(),
    /**
     * The HTTP/2 implementation that serves clients. `own` is Kindred's implementation. `node` is the `node:http2` module from
     * Node.js, which uses several times as much CPU per call. Try `node` if a client has problems with `own`.
     */
    http2: z.enum(['own', 'node']).default('own'),
    /**
     * Whether client libraries [connect to members that they weren't given](docs/develop/clients.md#routing-and-batching). With `auto`,
     * a client does so if all its endpoints are members' own addresses. With `always`, it also bypasses a load balancer or proxy if it can
     * reach the members. With `never`, only clients with direct routing do.
     */
    discovery: z.enum(['auto', 'always', 'never']).default('auto'),
  }),

  /** These settings control what the HTTP port serves in addition to metrics and health checks. */
  http: section({
    /** Whether the node serves the [HTTP API](docs/develop/http.md), including Connect and gRPC-Web. */
    api: z.boolean().default(false),
    /** Whether the node serves the [web console](docs/operating/console.md). The console requires `http.api`. */
    console: z.boolean().default(false),
    /**
     * Additional host names that clients may use to reach the API and the console, such as the name of a load balancer.
     * `*.example.com` matches all subdomains. The node always accepts IP addresses, `localhost`, its own host and the names in its
     * certificate. It rejects other names to prevent DNS rebinding.
     */
    allowed_hosts: z.array(hostPattern()).max(100).default([]),
    /**
     * The origins of other websites whose pages may call the API, such as `https://app.example.com`. The console doesn't need an
     * entry.
     */
    allowed_origins: z.array(origin()).max(100).default([]),
    /**
     * The maximum number of connections that use the API. Metrics, health checks and unauthenticated callers don't count toward it. The
     * node lowers this limit if it has too few [file descriptors](docs/operating/running.md#file-descriptors).
     */
    connections_max: integer(1, 100_000).default(1024),
    /** How long a client may take to send the body of a request. */
    body_ms_max: integer(100, hourMs).default(10_000),
  }),

  /** This setting controls what [traces](docs/operating/tracing.md) contain. The standard `OTEL_*` variables turn tracing on. */
  tracing: section({
    /** Whether spans include the key of the request. Spans never include values. */
    record_keys: z.boolean().default(false),
  }),

  /**
   * These settings [enable TLS](docs/operating/security.md). All files are in PEM format. Kindred replaces `{id}` in a path with the node's
   * ID, so that all nodes can share one configuration file.
   */
  tls: section({
    /**
     * The file that contains the node's certificate, followed by any intermediate certificates. Without a certificate, TLS is
     * disabled on all ports.
     * @default none
     */
    certificate: text().optional(),
    /**
     * The file that contains the certificate's private key.
     * @default none
     */
    key: text().optional(),
    /**
     * The file that contains the root or intermediate CAs that sign node and client certificates. The file can contain several CAs,
     * which is useful during a rotation.
     * @default none
     */
    ca: text().optional(),
    /**
     * Whether the client port uses TLS: `off`, `optional` or `required`. With `optional`, the port also accepts plaintext, which is
     * useful while you migrate clients to TLS.
     * @default `required` with a certificate, otherwise `off`
     */
    clients: requirement().optional(),
    /**
     * Whether clients must present a certificate: `off`, `optional` or `required`. With `optional`, the node verifies a certificate
     * only if the client presents one.
     */
    client_certificates: requirement().default('off'),
    /**
     * Whether `/metrics` uses TLS: `off`, `optional` or `required`. The endpoint uses the same certificates as the client port.
     * `/healthz` and `/readyz` remain open to all callers. A node that other hosts can reach needs `required`, or `insecure`.
     * @default the value of `tls.clients`
     */
    metrics: requirement().optional(),
    /**
     * Whether nodes use mutual TLS with each other. To enable it in a running cluster, change all nodes from `off` to `optional`,
     * then to `preferred`, and finally to `required`. With `optional`, a node accepts TLS but connects to its peers in plaintext.
     * With `preferred`, it accepts plaintext but connects with TLS. With `required`, it allows only TLS.
     * @default `required` with a certificate and `tls.ca`, otherwise `off`
     */
    peers: z.enum(['off', 'optional', 'preferred', 'required']).optional(),
    /**
     * The URI or DNS name that a node's certificate must contain, such as `{id}.db.example.com`. Kindred replaces `{cluster}` and
     * `{id}` with the IDs of the cluster and the node. The default matches the certificates that `kindred certs` creates.
     */
    node_name: text().includes('{id}').default('kindred://{cluster}/node/{id}'),
    /** How often the node checks the TLS files for changes. New connections use the updated files. */
    reload_ms: integer(10, hourMs).default(10_000),
  }),

  /**
   * These are the per-node settings for [access control](docs/operating/access-control.md). Roles and identities are stored in the
   * cluster map instead, and you manage them with `kindred access`.
   */
  access: section({
    /**
     * Whether callers on the same machine have full access without a token. Use this setting to regain access if you lose the last
     * administrator token. If a proxy runs on the same machine, all of its clients get full access too.
     */
    trust_loopback: z.boolean().default(false),
    /** The settings for JSON Web Tokens (RFC 7519) from an external identity provider. */
    jwt: section({
      /**
       * The `iss` claim that a JSON Web Token must have. To accept tokens from an identity provider, set `issuer`, `audience` and `keys`
       * together.
       * @default none
       */
      issuer: text().optional(),
      /**
       * The audience that the token's `aud` claim must include.
       * @default none
       */
      audience: text().optional(),
      /**
       * The file path or `https` URL of the provider's keys, in JWKS or SPIFFE bundle format. The node reloads the keys while it
       * runs.
       * @default none
       */
      keys: text().optional(),
      /** The claim that holds the subject, which an identity must list. */
      identity_claim: text().default('sub'),
    }),
    /**
     * The file for the audit log. Kindred replaces `{id}` in the path with the node's ID.
     * @default none
     */
    audit_log: text().optional(),
    /** Whether the audit log also records every write. */
    audit_writes: z.boolean().default(false),
  }),

  /** This setting controls [how much memory the node uses](docs/operating/memory.md). */
  memory: section({
    /**
     * The memory that the node aims to stay within, not counting the page cache. The sizes of its caches, buffers, queues and heap
     * follow from the budget. A larger budget makes the node faster until the records that clients use fit in its record cache. The
     * caches take memory only as they fill. The minimum is 192 MiB. The shards of a machine divide the budget, and each should get 512 MiB.
     * @default 75% of the container's memory limit, or else half of the machine's memory
     */
    budget_bytes: z
      .int()
      .min(
        budgetBytesMin,
        `must be at least ${budgetBytesMin} (${budgetBytesMin / mib} MiB), because a node can't run in less: raise it, or remove it to derive the budget from the available memory`,
      )
      .optional(),
  }),

  /** These settings control where and how the node stores records. */
  storage: section({
    /**
     * The storage engine. You can't change the engine of an existing data directory. `lsm` (RocksDB) uses little disk space and
     * writes small values quickly. `btree` (LMDB) creates larger files and is the better choice if you often write values of 10 KiB
     * or more (see [Performance](docs/reference/performance.md)). `memory` loses all data when the process exits.
     */
    engine: z.enum(['lsm', 'btree', 'memory']).default('lsm'),
    /**
     * The data directory, which must not be shared with another node. If the directory is empty, the node creates a new store in
     * it. Kindred expands a leading `~/`, but doesn't expand variables such as `$HOME`.
     * @default `./data/<node>`
     */
    path: text().optional(),
    /**
     * The ID of the cluster that the data directory was copied from, when you
     * [clone a cluster](docs/reference/nodes.md#cloning-a-cluster). If the directory still belongs to that cluster, the node
     * permanently assigns it to `cluster.id`, which must be different. The setting has no effect on any other directory.
     * @default none
     */
    copy_of: id().optional(),
    /**
     * Confirms that you have stopped every node of an [older release](docs/operating/upgrading.md#upgrade-from-an-older-release). The
     * node then migrates its data directory without checking the other members' releases. Remove it after the migration, because a node
     * that migrates while older members are running can lock them out of the cluster.
     */
    offline_upgrade: z.boolean().default(false),
    /** This setting has no effect. A node always [migrates its data directory](docs/operating/upgrading.md#migration-of-the-data-directory). */
    migrate: z.boolean().default(false),
    /**
     * How the node verifies its store. With `full`, it verifies every checksum, and stops if it finds corruption. RocksDB does most of
     * this in the background, whereas the `btree` engine does it before the node starts, at about 300 MB per second. `quick`
     * verifies only the logs. Corruption elsewhere then shows up as failed reads or as missing or corrupt records, and can crash the
     * `btree` engine.
     */
    integrity_check: z.enum(['full', 'quick']).default('full'),
    /**
     * The limit of the in-memory cache of records. 1 GiB holds about 4,000,000 records with 100-byte values. A value above the default
     * takes the difference from the [digest table](docs/operating/memory.md#the-digest-table). 0 disables both.
     * @default (`memory.budget_bytes` - 128 MiB) / 4
     */
    record_cache_bytes: integer(0, 64 * gib).optional(),
    /**
     * The free disk space that the node keeps for compactions and deletes. With less than this, the node
     * [rejects new data](docs/operating/troubleshooting.md#a-disk-is-full). 0 lets the disk fill up, which stops the node. The shards
     * of a machine share one reserve.
     * @default 5% of the disk, from 512 MiB to 2 GiB, but at most 60% of the disk; more if compactions need it, up to 512 MiB plus 1,920 MiB per shard
     */
    reserve_bytes: integer(0, 1024 * gib).optional(),
  }),

  /** These settings limit how long requests and shutdown can take. */
  timeouts: section({
    /**
     * The timeout for requests that have no deadline. A longer timeout gives slow replicas more time to respond. With a shorter
     * timeout, even a brief stall can leave a write with an unknown outcome.
     */
    request_ms: integer(10, hourMs).default(5000),
    /**
     * The longest deadline that a client can request. The node shortens longer deadlines to this value. The value must be at least
     * `timeouts.request_ms`.
     */
    request_ms_max: integer(10, hourMs).default(10_000),
    /**
     * How long before the client's deadline the node gives up on a request, so that the error details still reach the client. The node
     * uses this margin or 5% of the request's timeout, whichever is longer. Allow enough time for at least one round trip to the
     * farthest client. The margin must be less than half of `timeouts.request_ms`.
     */
    deadline_margin_ms: integer(0, 60_000).default(50),
    /**
     * How long the node waits for in-flight requests to finish after it receives SIGTERM. Set your process manager's stop timeout
     * to a higher value.
     */
    drain_ms: integer(0, hourMs).default(10_000),
  }),

  /**
   * These settings limit requests, connections and the load on one node. See [Limits](docs/reference/limits.md) for what happens
   * when a client exceeds them.
   */
  limits: section({
    /** The maximum key size. It can't exceed 1,024 bytes, because of a limit in the `btree` engine. */
    key_bytes_max: integer(1, 1024).default(1024),
    /** The maximum combined size of a value's content type and metadata. */
    metadata_bytes_max: integer(0, 64 * kib).default(4 * kib),
    /**
     * The maximum encoded size of a record, including all siblings. It must be at least twice the largest `value_bytes_max` of any
     * bucket, so that a record can hold two concurrent writes.
     */
    record_bytes_max: integer(kib, 64 * mib).default(8 * mib),
    /** The maximum number of items in a batch. */
    batch_items_max: integer(1, 100_000).default(1000),
    /** The maximum encoded size of a batch. */
    batch_bytes_max: integer(kib, 64 * mib).default(4 * mib),
    /**
     * The maximum size of a gRPC message from a client. It must exceed both the maximum batch size and the maximum value size by at
     * least 64 KiB. Each open stream can buffer one message of this size.
     */
    message_bytes_max: integer(64 * kib, 128 * mib).default(5 * mib),
    /**
     * The maximum size of a call's request headers, including the access token. The default is large enough for a token that lists
     * several hundred groups.
     */
    header_bytes_max: integer(kib, 64 * kib).default(32 * kib),
    /**
     * The maximum number of connections on the client port that are either in a TLS handshake or have been rejected but are still open. This
     * limit is capped at half of `limits.connections_max`. When the limit is reached, the node closes the oldest of these connections.
     * Keep in mind that all clients may reconnect at once after a restart.
     */
    handshakes_max: integer(1, 100_000).default(500),
    /** How long a TLS handshake can take, and how long a rejected connection stays open. */
    handshake_ms_max: integer(100, 60_000).default(5000),
    /** The maximum number of concurrent calls on one client connection. */
    streams_per_connection_max: integer(1, 100_000).default(100),
    /**
     * The maximum number of client connections. At the limit, a new connection replaces an unauthenticated one, or is closed if there is
     * none. The node lowers this limit if it has too few [file descriptors](docs/operating/running.md#file-descriptors).
     */
    connections_max: integer(1, 100_000).default(1000),
    /** How long a connection can be idle before the node closes it gracefully. */
    connection_idle_ms: integer(1000, dayMs).default(300_000),
    /**
     * The maximum age of a connection. The node closes older connections gracefully, which lets load balancers redistribute clients.
     * Once a connection reaches this age, calls in progress have 30 seconds to finish, and long-lived streams end after 15 seconds.
     */
    connection_age_ms: integer(1000, dayMs).default(3_600_000),
    /**
     * The maximum number of requests in flight. The node rejects additional requests with `RESOURCE_EXHAUSTED`. To choose a value,
     * multiply your throughput by the highest latency that you see in normal operation.
     */
    requests_in_flight_max: integer(1, 1_000_000).default(4096),
    /**
     * How long a request can wait in an overloaded node's queue before it is rejected with `RESOURCE_EXHAUSTED`. With a lower
     * value, an overloaded node responds faster but rejects more requests. This limit doesn't apply to bursts that last 100 ms or
     * less.
     */
    queue_ms_max: integer(1, 60_000).default(100),
    /**
     * The maximum total size of the requests in flight. The value must be at least `limits.message_bytes_max`.
     * @default up to 256 MiB, depending on `memory.budget_bytes`
     */
    bytes_in_flight_max: integer(mib, 64 * gib).optional(),
    /** The maximum number of operations in flight on one `Pipeline` stream. Further operations wait until these complete. */
    pipeline_operations_max: integer(1, 100_000).default(1024),
  }),

  /** This setting limits [counters, sets and maps](docs/develop/data-types.md). */
  data_types: section({
    /**
     * The maximum total number of members and fields in one CRDT, up to 10,000. Large values are slower to update, because each update
     * rewrites the whole value.
     */
    members_max: integer(1, 10_000).default(1000),
  }),

  /** These settings control the connections between nodes. */
  peers: section({
    /**
     * The maximum amount of data queued for one peer. When the queue is full, new messages to that peer fail immediately. The value
     * must be at least `peers.frame_bytes_max`.
     * @default up to 64 MiB, depending on `memory.budget_bytes`
     */
    queue_bytes_max: integer(mib, 4 * gib).optional(),
    /**
     * The maximum size of a frame sent between nodes. It must be at least (N + 1) × `limits.record_bytes_max` + 64 KiB, because
     * merging concurrent writes can push a record past its size limit. In a cluster with regions, the node automatically raises this
     * limit and `peers.queue_bytes_max` to fit the largest N. In any cluster, the node also raises this limit to fit one record from
     * each member, up to 256 MiB.
     */
    frame_bytes_max: integer(mib, 256 * mib).default(40 * mib),
    /** The initial delay before the node reconnects to a peer. The delay doubles after each attempt, with jitter. */
    reconnect_ms: integer(1, 60_000).default(100),
    /**
     * The maximum delay between reconnection attempts. After a peer recovers, the node may take this long to reconnect to it. The
     * value must be at least `peers.reconnect_ms`.
     */
    reconnect_ms_max: integer(1, hourMs).default(5000),
    /**
     * The peers that this node reaches through a tunnel or a TCP proxy. A route applies to all connections that this node opens to
     * the peer, including those to a seed in `join`. It doesn't affect other nodes, and TLS still verifies the peer's node name.
     * @remarks Each route replaces one peer address.
     */
    routes: list(1000, {
      /** The peer's host, exactly as it appears in `members` or `join`. */
      host: host(),
      /** The peer's peer port. */
      peer_port: port().default(7500),
      /** The host to connect to instead. */
      via_host: host(),
      /** The port to connect to instead. */
      via_port: port(),
    }),
  }),

  /** Nodes exchange heartbeats to detect failures. */
  heartbeat: section({
    /** The interval between heartbeats to each peer. */
    interval_ms: integer(10, 60_000).default(500),
  }),

  /** The [failure detector](docs/internals/failure-detection.md) computes a suspicion level, phi, that rises while a peer is silent. */
  failure_detector: section({
    /**
     * The phi value at which a peer becomes suspect. Reads prefer replicas that are not suspect. At a phi of 5, there is only a 1 in
     * 100,000 chance that a healthy peer's heartbeat would be this late.
     */
    suspect_phi: z.number().min(1).max(100).default(5),
    /**
     * The phi value at which a peer is declared failed, unless an indirect probe reaches it. A higher value causes fewer false
     * alarms but delays the detection of real failures. The value must be at least `failure_detector.suspect_phi`.
     */
    failed_phi: z.number().min(1).max(100).default(8),
    /**
     * How much extra silence the detector tolerates, to allow for process pauses, load and packet loss. A silent peer becomes
     * suspect about 900 ms after this time has elapsed. The value must be at least `heartbeat.interval_ms`.
     */
    acceptable_pause_ms: integer(10, hourMs).default(2000),
    /**
     * The minimum standard deviation that the detector assumes for heartbeat intervals. If this value is too low, even a brief delay
     * can make a peer suspect when its heartbeats are normally very regular.
     */
    deviation_ms_min: integer(1, 60_000).default(100),
    /** The number of heartbeat intervals that the detector remembers for each peer. The default covers about eight minutes. */
    samples_max: integer(10, 100_000).default(1000),
    /** The timeout for an indirect probe of a suspect peer. Allow at least one and a half round trips. */
    probe_timeout_ms: integer(10, 60_000).default(500),
    /**
     * How long a peer stays suspect when it is reachable from other nodes but not from this one. After that, this node treats the peer
     * as failed. The value must be at least `failure_detector.probe_timeout_ms`.
     */
    suspicion_ms: integer(10, hourMs).default(5000),
    /**
     * The number of peers that a node monitors directly. The limit applies only when the cluster has more than twice this many
     * members. The node relies on other nodes to monitor the remaining peers. A higher value increases heartbeat traffic but lets more
     * nodes detect each failure.
     */
    watched_max: integer(4, 64).default(32),
  }),

  /** Nodes use gossip to spread their own state and the failures that they detect. */
  gossip: section({
    /**
     * The average interval between gossip rounds. Each interval varies randomly by up to 50%. A shorter interval spreads changes
     * faster but generates more messages.
     */
    interval_ms: integer(10, hourMs).default(1000),
    /** The maximum size of a gossip message. Updates that don't fit are sent in later rounds, oldest first. */
    message_bytes_max: integer(16 * kib, mib).default(64 * kib),
    /**
     * The IDs of the seed members. Nodes gossip with seeds slightly more often, which helps disconnected groups of nodes find each
     * other. If the list is empty, Kindred uses the first three members in order of ID.
     */
    seeds: z.array(id()).max(1000).default([]),
  }),

  /** A node keeps [hints](docs/concepts/staying-in-sync.md) for replicas that are unavailable, and replays them later. */
  hints: section({
    /**
     * The maximum total size of the hints on this node. When the limit is reached, the node rejects writes that need a hint to meet
     * their consistency level. Other writes succeed without a hint, and anti-entropy repairs the replica later. A higher limit
     * covers longer outages. Hints for other regions may use half of the limit. On a machine with shards, the limit is for each shard.
     * @default 1 GiB, divided by the number of shards
     */
    bytes_max: integer(0, 1024 * gib).optional(),
    /**
     * How long the node keeps a hint. After this time, the node drops the hint and relies on anti-entropy to repair the replica.
     * Hints that counted toward a write's consistency level don't expire.
     */
    age_ms_max: integer(1_000, 30 * dayMs).default(3 * hourMs),
    /**
     * How fast this node replays hints to a replica that has recovered. All of the replica's peers replay their hints at the same
     * time. With a higher rate, the replica catches up sooner but has less disk bandwidth left for clients.
     */
    replay_bytes_per_second: integer(1_024, gib).default(16 * mib),
  }),

  /** These settings trade extra read work for lower latency and faster repair. */
  reads: section({
    /**
     * The delay before a hedged read, as a multiple of a replica's usual latency. If the replica hasn't responded by then, the
     * coordinator queries an additional replica. A lower factor reduces tail latency but causes more reads. 0 disables hedging.
     */
    hedge_factor: z.number().min(0).max(100).default(3),
    /** The minimum delay before a hedged read. */
    hedge_ms_min: integer(0, 60_000).default(5),
    /** The probability, from 0 to 1, that a read below `QUORUM` triggers a background read repair of all replicas. */
    repair_chance: z.number().min(0).max(1).default(0.01),
  }),

  /**
   * These settings limit hint replay, repair and anti-entropy. Background work
   * [slows down automatically](docs/adr/0017-background-work-yields-but-never-starves.md) when clients keep the node busy.
   */
  background: section({
    /**
     * The combined bandwidth of hint replay and repair. Anti-entropy has a separate budget of the same size. A higher limit syncs replicas
     * sooner but leaves less disk and network bandwidth for clients. This setting and `background.keys_per_second` also set the pace of the
     * [cache warm-up](docs/operating/memory.md#warm-up-after-a-restart).
     */
    bytes_per_second: integer(kib, 1024 * gib).default(32 * mib),
    /**
     * Like `background.bytes_per_second`, but measured in keys per second. This limit matters most when records are small. Merkle tree
     * rebuilds and scans can read keys at 20 times this rate. This setting also determines the speed of
     * [membership changes](docs/operating/growing.md).
     */
    keys_per_second: integer(1, 100_000_000).default(10_000),
    /**
     * The fraction of `background.bytes_per_second` and `background.keys_per_second` that background work can still use when clients
     * saturate the node. If you set it to 1, background work never slows down.
     */
    share_min: z.number().min(0.001).max(1).default(0.05),
  }),

  /** [Anti-entropy](docs/internals/anti-entropy.md) finds and repairs differences between replicas in the background. */
  anti_entropy: section({
    /**
     * Whether this node starts anti-entropy exchanges automatically. Without these exchanges, some differences are never repaired
     * and tombstones are never collected. Even if you disable this setting, the node maintains its Merkle trees and responds to its
     * peers.
     */
    enabled: z.boolean().default(true),
    /**
     * The approximate interval between exchanges with each peer. A shorter interval repairs differences sooner. Each exchange costs a few
     * hundred bytes and an fsync, even if nothing differs.
     */
    interval_ms: integer(10, dayMs).default(10_000),
    /**
     * How often the node rebuilds each Merkle tree from disk. A shorter interval finds disk corruption sooner, but each rebuild cycle
     * reads all of the node's data.
     */
    rebuild_interval_ms: integer(1000, 400 * dayMs).default(7 * dayMs),
    /**
     * Whether quorums avoid relying on a new store until it has synced with the other replicas. The store rejects reads of multi-region
     * buckets, also in a new cluster of which only one region has started. In other buckets, a store that replaces a lost one
     * counts toward a quorum only if all replicas respond. Disable it to serve reads and writes while a replica is down, and enable it again
     * afterward, because those calls can miss acknowledged writes. Disabling it also lets any region found a new cluster alone.
     */
    sync_empty_store: z.boolean().default(true),
  }),

  /** This setting controls the garbage collection of deleted and expired values. */
  tombstones: section({
    /**
     * The minimum time that a node keeps a tombstone, not counting time when the node is stopped. A longer grace period uses more disk
     * space, while a shorter one leaves less time for delayed messages to arrive. The value must be at least `timeouts.request_ms_max`
     * plus 10 seconds, and at least four times `hints.age_ms_max`. A node that is down for longer than the grace period can keep its
     * data, because garbage collection in its partitions is paused until it returns.
     */
    grace_ms: integer(1_000, 400 * dayMs).default(dayMs),
  }),

  /** A node keeps a log of recent changes so that an interrupted [watch](docs/develop/watches.md) can resume. */
  watch: section({
    /**
     * The amount of memory for the change log. 64 MiB holds about a million keys, and the log uses no memory until a client
     * starts a watch. If a client falls so far behind that the changes it needs have been evicted, its watch reports a gap.
     * @default up to 64 MiB, depending on `memory.budget_bytes`
     */
    log_bytes: integer(mib, 64 * gib).optional(),
    /** How long the node keeps the change log after the last watch ends. */
    keep_ms: integer(1_000, 7 * dayMs).default(2 * hourMs),
  }),

  /** This setting limits how far a node trusts the clocks of its peers. */
  clock: section({
    /**
     * How far a peer's clock can be ahead of this node's clock. Beyond this limit, the node reports the skew and doesn't advance its
     * own clock to match. If clocks differ by more and no majority can decide between them, as with two machines, calls
     * that depend on a TTL fail.
     */
    ahead_ms_max: integer(1, hourMs).default(10_000),
  }),

  /** These settings control the node's log. */
  log: section({
    /** The lowest severity to log: `fatal`, `error`, `warn`, `info`, `debug`, `trace` or `silent`. `debug` logs every connection. */
    level: z.enum(['fatal', 'error', 'warn', 'info', 'debug', 'trace', 'silent']).default('info'),
    /**
     * The log format: `pretty` for human-readable output, or `json` for log collectors.
     * @default `pretty` on a terminal, otherwise `json`
     */
    format: z.enum(['pretty', 'json']).optional(),
    /** Whether the log names the key that a line is about, in Base64. By default, it names only the bucket. */
    keys: z.boolean().default(false),
  }),
});

/** The validated settings with the names that the file uses. Defaults that depend on other settings are still missing. */
export type RawConfig = z.output<typeof settings>;
