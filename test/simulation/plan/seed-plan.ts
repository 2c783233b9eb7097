/**
 * A plan lists everything that a seed determines: nodes, clients, background noise and faults. It is plain data, so it can be saved
 * and shrunk. Each client, link and disk has its own random stream, so removing one doesn't affect the others.
 */

export interface SeedPlan {
  readonly seed: number;
  /** The node IDs, `n1` to `n7`. The shards of the machine `n1` are `n1-0`, `n1-1` and so on. */
  readonly nodes: readonly string[];
  /** If absent, each node is a machine and a zone of its own. */
  readonly machines?: MachinesPlan | undefined;
  /** If set, each restart gives a node a new IP address, and its name keeps an old one for this long. */
  readonly staleDnsMs?: number | undefined;
  readonly partitions: number;
  readonly network: NetworkWeather;
  readonly disk: DiskWeather;
  readonly clocks: readonly ClockPlan[];
  readonly clients: readonly ClientPlan[];
  readonly faults: readonly FaultPlan[];
  /** How often each fault injection point triggers, in percent. Unlisted points never trigger. */
  readonly rarePaths: Readonly<Record<string, number>>;
  /** Every node's `storage.record_cache_bytes`, which also limits its digest table. By default, all records fit. */
  readonly cacheBytes?: number | undefined;
  /** The profile that generated the plan, for reports and statistics. */
  readonly profile?: PlanProfile | undefined;
  /** Anti-entropy and garbage collection settings. If absent, tombstones are kept for a day. */
  readonly repair?: RepairPlan | undefined;
  /** An optional failure detection test at the end of the run. */
  readonly trial?: DetectionTrial | undefined;
  /** The number of clients that watch all changes. */
  readonly watchers?: number | undefined;
  /** The start times of additional watchers, which read the initial state and never discard it. */
  readonly lateWatchersMs?: readonly number[] | undefined;
  /** The start times of the watchers that behave like the client libraries. By default, a plan with `watchers` has five. */
  readonly steadyWatchersMs?: readonly number[] | undefined;
  /** The number of clients that scan buckets. */
  readonly scanners?: number | undefined;
  /** The number of clients that export all keys and import them under other names. */
  readonly exporters?: number | undefined;
  /** The number of clients that delete ranges and write to them. */
  readonly rangeDeleters?: number | undefined;
  /** The number of clients that compete for a lock. */
  readonly lockHolders?: number | undefined;
  /** The number of clients that abandon slow writes and resend them. */
  readonly resenders?: number | undefined;
  /** True if clients without a library send each request ID to several nodes. */
  readonly plainStubs?: boolean | undefined;
  /** True to add buckets with a history, and their clients. The cluster then enforces access control. */
  readonly historians?: boolean | undefined;
  /** The number of clients that run transactions. */
  readonly transactors?: number | undefined;
  /** The number of clients that run transactions while an operator takes backups. */
  readonly backupWriters?: number | undefined;
  /** The periods in which most backups of the whole cluster start. */
  readonly backupWindows?: readonly BackupWindow[] | undefined;
  /** The number of clients that touch and increment counters with a TTL. */
  readonly ttlCounters?: number | undefined;
  readonly diskCopies?: DiskCopiesPlan | undefined;
  /** True if an operator restores backups of a linearizable bucket. */
  readonly restores?: boolean | undefined;
  readonly reconfiguration?: ReconfigurationPlan | undefined;
  readonly regions?: RegionsPlan | undefined;
  /** The features that a seed of the profile `combinations` has turned on. */
  readonly features?: readonly Feature[] | undefined;
  /** The storage quota of a bucket that one client keeps filling. */
  readonly quotaBytes?: number | undefined;
  /** The number of clients that may only read. If it is set, the cluster enforces access control. */
  readonly readers?: number | undefined;
  /** If set, the disks are small, and one client keeps filling them. */
  readonly capacity?: CapacityPlan | undefined;
  /** If set, programs that call the real TypeScript client replace all other clients. */
  readonly users?: UsersPlan | undefined;
}

export const userStories = [
  'lag',
  'restarts',
  'upgrade',
  'resize',
  'replace',
  'absence',
  'wrong-clock',
] as const;

export interface UsersPlan {
  /** With `lag`, no call may fail. With `upgrade`, each node runs the previous release until it restarts. */
  readonly story: (typeof userStories)[number];
  /** How long the programs run, unless a membership change takes longer. */
  readonly spanMs: number;
  /** The nodes that must free the space of expired values before the faults end. */
  readonly reclaiming?: readonly string[] | undefined;
}

/** A period in which `node` would mislead a backup, which therefore has it as its first endpoint. */
export interface BackupWindow {
  readonly node: string;
  readonly fromMs: number;
  readonly toMs: number;
}

/** The shard count and zone of each machine, including those that join later. Operators name machines, and faults name nodes. */
export type MachinesPlan = Readonly<Record<string, { readonly shards: number; readonly zone: string }>>;

export function machineOf(node: string): string {
  return node.replace(/-\d+$/, '');
}

/** Returns the nodes of a machine. */
export function shardsOf(machines: MachinesPlan | undefined, machine: string): readonly string[] {
  const count = machines?.[machine]?.shards ?? 1;
  return count === 1 ? [machine] : Array.from({ length: count }, (_, index) => `${machine}-${index}`);
}

export const features = [
  'crdts',
  'ttls',
  'touches',
  'transactions',
  'leases',
  'quotas',
  'roles',
  'regions',
  'membership-changes',
  'small-disks',
  'disk-copies',
] as const;

export type Feature = (typeof features)[number];

/** A second cluster that starts from copies of the members' disks. */
export interface DiskCopiesPlan {
  readonly atMs: number;
  /** True for volume snapshots, which a node can't tell from its own disk. */
  readonly belowFileSystem: boolean;
  /** True if the operator gives the second cluster its own ID. */
  readonly separates: boolean;
}

export interface CapacityPlan {
  /** The free space of each node's disk when the clients start. The disks are enlarged when the faults end. */
  readonly freeBytes: Readonly<Record<string, number>>;
  /** See `storage.reserve_bytes`. */
  readonly reserveBytes: number;
}

/** The number of replicas in each region. */
export type CopiesPlan = Readonly<Record<string, number>>;

export interface RegionsPlan {
  /** The name of the scenario, for reports. */
  readonly story: string;
  /** The region of each node, including the nodes that join later. */
  readonly ofNodes: Readonly<Record<string, string>>;
  /** The copies of each bucket at the start. If absent, the cluster starts without regions, and an operator names the first one. */
  readonly copies?: Readonly<Record<string, CopiesPlan>> | undefined;
  /** The leader region of the linearizable bucket. */
  readonly leaderRegion?: string | undefined;
  /** The one-way delay between any two regions. */
  readonly delayMs: number;
  /** True if nothing fails or stalls within a region, so that local requests must succeed quickly. */
  readonly isLocallyCalm?: boolean | undefined;
  /** The interval at which each node's lag is checked. */
  readonly lagCheckMs: number;
  /** True if nothing fails and no client retries, so that each write must cross into each region once. */
  readonly countsWanCopies?: boolean | undefined;
  readonly barriers?: readonly BarrierPlan[] | undefined;
}

/** From `atMs` on, an operator starts barriers for the region until one succeeds. */
export interface BarrierPlan {
  readonly atMs: number;
  readonly region: string;
}

export interface ClientRegionPlan {
  readonly initialRegion: string;
  /** The percentage of requests before which the client moves to a random region. It keeps its contexts. */
  readonly movePercent: number;
  /** The kind of quorum that the client uses. `mixed` draws one for each request. */
  readonly levels: 'local' | 'each' | 'global' | 'mixed';
}

/** The membership changes that operators make during the run. */
export interface ReconfigurationPlan {
  /** Nodes that start outside the cluster, and join when an operator adds them. */
  readonly joining: readonly string[];
  /** Each operator performs its actions sequentially. */
  readonly operators: readonly OperatorPlan[];
}

export interface OperatorPlan {
  readonly name: string;
  readonly acts: readonly OperatorAct[];
}

/** An action starts at `atMs` or when the previous action ends, whichever is later. */
export type OperatorAct = {
  readonly atMs: number;
  /** How long to wait for the change before moving on. By default, the operator waits until it ends. */
  readonly timeoutMs?: number | undefined;
} & (
  | { readonly kind: 'add'; readonly node: string }
  | { readonly kind: 'remove'; readonly node: string }
  /** If `lost`, the node is permanently dead and the change doesn't wait for it. */
  | { readonly kind: 'replace'; readonly node: string; readonly by: string; readonly lost: boolean }
  | { readonly kind: 'weight'; readonly node: string; readonly weight: number }
  | { readonly kind: 'create-bucket'; readonly name: string }
  /** Changes a bucket's replication factor. */
  | { readonly kind: 'copies'; readonly bucket: string; readonly copies: number }
  | { readonly kind: 'name-region'; readonly region: string }
  /** Adds the nodes of a new region, and changes the copies of the listed buckets. */
  | {
      readonly kind: 'add-region';
      readonly nodes: readonly string[];
      readonly copies: Readonly<Record<string, CopiesPlan>>;
    }
  | { readonly kind: 'region-copies'; readonly bucket: string; readonly copies: CopiesPlan }
  /** If `lost`, the region's nodes are permanently dead. */
  | { readonly kind: 'remove-region'; readonly region: string; readonly lost: boolean }
  | { readonly kind: 'abort' }
);

/** The kind of faults or workload that a seed concentrates on. See "Profiles" in test/simulation/REFERENCE.md. */
export type PlanProfile =
  | 'mixed'
  | 'crash'
  | 'pause'
  | 'partition'
  | 'wiped-disk'
  | 'restored-disk'
  | 'skew'
  | 'slow-peers'
  | 'long-absence'
  | 'deletes'
  | 'quiet'
  | 'upgrade'
  | 'updates'
  | 'linearizable'
  | 'watches'
  | 'scans'
  | 'exports'
  | 'range-deletes'
  | 'locks'
  | 'restores'
  | 'everything'
  | 'grow'
  | 'shrink'
  | 'replace'
  | 'churn'
  | 'copies'
  | 'addresses'
  | 'clock-steps'
  | 'slow-nodes'
  | 'stubs'
  | 'history'
  | 'transactions'
  | 'backups'
  | 'combinations'
  | 'machines'
  | 'users'
  | 'user-clocks'
  | 'foundings'
  | 'regions';

export interface RepairPlan {
  /** The minimum time to keep tombstones. Defaults to a day, as in production. */
  readonly graceMs?: number | undefined;
  /** The approximate interval between anti-entropy exchanges with each peer. */
  readonly comparisonMs: number;
  /** The delay before vector clock compaction, which no message may outlast. Defaults to a day, as in production. */
  readonly closingGraceMs?: number | undefined;
}

/**
 * With `crash`, a process dies and all peers must mark it FAILED. `power` does the same with a silent machine failure. With `link`,
 * two nodes can't reach each other, but neither may be marked FAILED, because their peers reach both.
 */
export type DetectionTrial = 'crash' | 'power' | 'link';

/** The background behavior of every link. Times are in microseconds, and percentages are per frame. */
export interface NetworkWeather {
  readonly latencyMin: number;
  readonly latencyMax: number;
  /** The share of frames that are lost and retransmitted by TCP. */
  readonly lossPercent: number;
  readonly retransmitMicros: number;
  /** The share of frames delayed by up to `spikeMicros`. */
  readonly spikePercent: number;
  readonly spikeMicros: number;
  /** Random stream resets per 10,000 frames. */
  readonly resetPerTenThousand: number;
  /** The bytes in flight above which the sender gets backpressure. Defaults to 1 MiB. */
  readonly sendBytesMax?: number | undefined;
}

/** The background behavior of every disk. Times are in microseconds. */
export interface DiskWeather {
  readonly writeMin: number;
  readonly writeMax: number;
  readonly syncMin: number;
  readonly syncMax: number;
  readonly stallPercent: number;
  readonly stallMicros: number;
}

/** The error of a node's clocks. */
export interface ClockPlan {
  readonly node: string;
  readonly wallOffsetMicros: number;
  /** The drift of both clocks, in parts per million. */
  readonly driftPpm: number;
}

export interface ClientPlan {
  readonly name: string;
  readonly seed: number;
  /** The number of operations to run. */
  readonly operations: number;
  readonly profile: ClientProfile;
  /** The average virtual time between operations. */
  readonly pauseMs: number;
  readonly keys: readonly KeyName[];
  /** The percentage of buffered writes. The default is low. */
  readonly bufferedPercent?: number | undefined;
  /** The percentage of the remaining writes that use SYNC_ONE. The default is low. */
  readonly syncOnePercent?: number | undefined;
  readonly region?: ClientRegionPlan | undefined;
  /** The timeout of writes, unless the client's profile sets one. By default, it is random and sometimes very short. */
  readonly writeTimeoutMs?: number | undefined;
  /** True if the client sends a put instead of each touch. */
  readonly avoidsTouches?: boolean | undefined;
}

export interface KeyName {
  readonly bucket: string;
  readonly key: string;
}

export function pathOf({ bucket, key }: KeyName): string {
  return `${bucket}/${key}`;
}

/** A client's behavior. See "Clients" in test/simulation/REFERENCE.md. */
export type ClientProfile =
  | 'register'
  | 'session'
  | 'merger'
  | 'blind'
  | 'retrier'
  | 'deleter'
  | 'expirer'
  | 'batcher'
  | 'streamer'
  | 'reader'
  | 'mixed'
  | 'updater'
  | 'linearizer'
  | 'counter'
  | 'poller';

/** Returns true if the client uses only linearizable keys. */
export function isLinearizable({ profile }: Pick<ClientPlan, 'profile'>): boolean {
  return ['linearizer', 'counter', 'poller'].includes(profile);
}

/** A fault starts at `atMs`. If it has a duration, it ends after `forMs` or when all faults end. */
export type FaultPlan = {
  readonly id: number;
  readonly atMs: number;
  /** If set, the fault starts this long after the next new cluster map, or never if there is none. */
  readonly afterMapMs?: number | undefined;
} & FaultKind;

export type FaultKind =
  /** The process crashes and restarts. With `power`, unsynced data is lost too. */
  | {
      readonly kind: 'crash';
      readonly node: string;
      readonly downMs: number;
      readonly power: boolean;
      /** If true, the crash waits briefly until the disk has data to lose. */
      readonly midWrite?: boolean | undefined;
    }
  /** The process is paused, as by SIGSTOP. */
  | { readonly kind: 'suspend'; readonly node: string; readonly forMs: number }
  /** The virtual machine is paused, so its clocks stop too. */
  | { readonly kind: 'freeze'; readonly node: string; readonly forMs: number }
  /** The process shuts down gracefully and restarts. */
  | { readonly kind: 'restart'; readonly node: string; readonly downMs: number }
  /** The other members found the cluster without this one, which starts for the first time `downMs` after the fault begins. */
  | { readonly kind: 'late-founder'; readonly node: string; readonly downMs: number }
  /**
   * The nodes restart at new addresses. Each configuration has only its node's new address, or all of them with `updatesAllFiles`.
   */
  | {
      readonly kind: 'move';
      readonly nodes: readonly string[];
      readonly downMs: number;
      readonly updatesAllFiles: boolean;
    }
  /** Two nodes restart with each other's regions in their configurations, which an operator corrects after `forMs`. */
  | { readonly kind: 'swap-regions'; readonly nodes: readonly string[]; readonly forMs: number }
  /** Traffic between the groups is dropped, or with `one-way` only from the first to the second. Clients are unaffected. */
  | {
      readonly kind: 'partition';
      readonly from: readonly string[];
      readonly to: readonly string[];
      readonly direction: 'both' | 'one-way';
      readonly forMs: number;
    }
  /** All traffic from the first group to the second shares a limited bandwidth. */
  | {
      readonly kind: 'throttle';
      readonly from: readonly string[];
      readonly to: readonly string[];
      readonly bytesPerSecond: number;
      readonly forMs: number;
    }
  /** All streams between two nodes break. */
  | { readonly kind: 'cut'; readonly from: string; readonly to: string }
  /** All traffic between two nodes is delayed. */
  | {
      readonly kind: 'slow-link';
      readonly from: string;
      readonly to: string;
      readonly extraMs: number;
      readonly forMs: number;
    }
  /** One end considers the connection open after the other has dropped it. */
  | { readonly kind: 'half-open'; readonly from: string; readonly to: string; readonly forMs: number }
  /** Client requests don't reach the node, or its responses don't reach the clients. */
  | {
      readonly kind: 'client-cut';
      readonly node: string;
      readonly direction: 'requests' | 'answers';
      readonly forMs: number;
    }
  /** The process's events are delayed, as on an overloaded machine. */
  | { readonly kind: 'slow-process'; readonly node: string; readonly lagMs: number; readonly forMs: number }
  | { readonly kind: 'slow-disk'; readonly node: string; readonly factor: number; readonly forMs: number }
  /** No write or sync completes. */
  | { readonly kind: 'hung-disk'; readonly node: string; readonly forMs: number }
  /** The next write fails. The process exits and restarts with a working disk after `downMs`. */
  | {
      readonly kind: 'disk-error';
      readonly node: string;
      /** True if the failed batch reaches the disk anyway. */
      readonly applied: boolean;
      readonly downMs: number;
    }
  /** A percentage of reads fail. The process keeps running. */
  | { readonly kind: 'read-error'; readonly node: string; readonly percent: number; readonly forMs: number }
  /** Less than the reserve is free, or less than half of it with `isFull`. */
  | { readonly kind: 'disk-low'; readonly node: string; readonly isFull: boolean; readonly forMs: number }
  /** Every write fails because the disk is full. */
  | { readonly kind: 'disk-full'; readonly node: string; readonly forMs: number }
  /** Stored records become corrupt. */
  | { readonly kind: 'bit-flip'; readonly node: string; readonly records: number }
  /** The disk is replaced by an empty one. */
  | { readonly kind: 'wipe'; readonly node: string; readonly downMs: number }
  /** The machine and its disk are permanently lost. */
  | { readonly kind: 'loss'; readonly node: string }
  /** The disk is replaced by a copy from `ageMs` ago. */
  | {
      readonly kind: 'restore';
      readonly node: string;
      readonly ageMs: number;
      readonly downMs: number;
      /**
       * If true, the copy is a volume snapshot. It preserves the marker files, so only peers can detect the rollback. Generated
       * plans never set this, because detection has known gaps (ADR 10: the last two seconds, and unreachable nodes).
       * simulation.test.ts covers a detectable case.
       */
      readonly belowFileSystem?: boolean | undefined;
    }
  | { readonly kind: 'clock-jump'; readonly node: string; readonly byMs: number }
  /** The wall clocks of all `nodes` jump by `byMs`, and jump back after `forMs`. */
  | {
      readonly kind: 'clock-step';
      readonly nodes: readonly string[];
      readonly byMs: number;
      readonly forMs: number;
    }
  | { readonly kind: 'clock-stop'; readonly node: string; readonly forMs: number };
