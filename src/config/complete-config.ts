/** Turns validated settings into a `Config`: fills in the defaults that depend on other settings, and resolves file paths. */

import { basename, join } from 'node:path';
import { shardsOf } from '../core/cluster-map/shards.ts';
import { nodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { machineCount, machineOf } from '../core/layout/machines.ts';
import { shellWord } from '../core/shell-words.ts';
import type { AccessConfig, Config, MemberConfig, TlsConfig } from './config.ts';
import { isUrl } from './host.ts';
import { planMemory } from './memory-budget.ts';
import type { Path, Problem } from './problem.ts';
import { bucketsInRegions } from './regions.ts';
import { camelCased, defaultBucket, defaultMember, type Settings } from './schema.ts';
import type { RawConfig } from './settings.ts';

type ResolvePath = (field: Path, text: string) => string;

/** The default limit of the hints on one machine. */
const machineHintBytes = 2 ** 30;

interface Surroundings {
  readonly resolvePath: ResolvePath;
  readonly isTerminal: boolean;
  readonly budgetBytes: number;
}

/** Records an error in `problems` and returns `undefined` if the settings don't specify which member this node is. */
export function completeConfig(
  raw: RawConfig,
  { resolvePath, isTerminal, budgetBytes }: Surroundings,
  problems: Problem[],
): Config | undefined {
  if (raw.node === undefined && raw.members.length > 1) {
    problems.push({
      paths: [['node']],
      message: `is missing, but members has ${raw.members.length} entries: specify which one is this node (--node ${shellWord(raw.members[0]?.id ?? '')})`,
    });
    return undefined;
  }
  const name = nodeId(raw.node ?? raw.members[0]?.id ?? 'n1');
  const settings = camelCased({
    ...raw,
    members: raw.members.length > 0 ? raw.members : [defaultMember(name, '127.0.0.1')],
    buckets: raw.buckets.some(({ name }) => name === 'default')
      ? raw.buckets
      : [defaultBucket(), ...raw.buckets],
  });
  const members = settings.members
    .flatMap((member) =>
      shardsOf<MemberConfig>({
        ...member,
        id: nodeId(member.id),
        zone: member.zone ?? member.id,
        shards: member.shards === 1 ? undefined : member.shards,
      }),
    )
    .sort((a, b) => (a.id < b.id ? -1 : 1));
  // The name of a machine stands for its first shard.
  const named = (wanted: string): MemberConfig | undefined =>
    members.find(({ id, machine }) => id === wanted || machine === wanted);
  const own = named(name);
  if (own === undefined) {
    problems.push({
      paths: [['node'], ['members']],
      message: `is ${name}, but members has ${[...new Set(members.map(machineOf))].join(', ')}: choose one of these. If this node joined a running cluster, start it with its --join and --member flags`,
    });
    return undefined;
  }
  const node = own.id;
  const { cluster, gossip, listen, storage, limits, peers, hints, watch, log } = settings;
  const plan = planMemory(budgetBytes);
  const firstRegion = settings.members[0]?.region;
  const replication =
    cluster.replication ?? Math.min(3, machineCount(members.filter(({ region }) => region === firstRegion)));
  const buckets = settings.buckets
    .map((bucket) => completeBucket(bucket, replication))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  const resolveWith =
    (id: string): ResolvePath =>
    (field, text) =>
      resolvePath(field, text.replaceAll('{id}', id));
  const path =
    storage.path === undefined ? `./data/${machineOf(own)}` : resolvePath(['storage', 'path'], storage.path);
  return {
    ...settings,
    cluster: { ...cluster, replication },
    node,
    members,
    initialClusterState:
      settings.initialClusterState ??
      (raw.members.length + raw.join.length === 0 ? 'standalone' : 'existing'),
    buckets: bucketsInRegions(buckets, firstRegion),
    listen: { ...listen, host: listen.host ?? own.host },
    gossip: { ...gossip, seeds: gossip.seeds.map((seed) => named(seed)?.id ?? seed) },
    // The shards of a machine share its certificate.
    tls: completeTls(settings.tls, resolveWith(machineOf(own))),
    access: completeAccess(settings.access, resolveWith(node)),
    memory: { budgetBytes },
    storage: {
      ...storage,
      path: own.machine === undefined || basename(path) === node ? path : join(path, node),
      recordCacheBytes: storage.recordCacheBytes ?? plan.recordCacheBytes,
    },
    // The largest message and the largest frame must fit, no matter how small the budget is.
    limits: {
      ...limits,
      bytesInFlightMax: limits.bytesInFlightMax ?? Math.max(plan.bytesInFlight, limits.messageBytesMax),
    },
    peers: {
      ...peers,
      queueBytesMax: peers.queueBytesMax ?? Math.max(plan.peerQueueBytes, peers.frameBytesMax),
    },
    hints: { ...hints, bytesMax: hints.bytesMax ?? Math.floor(machineHintBytes / (own.shards ?? 1)) },
    watch: { ...watch, logBytes: watch.logBytes ?? plan.watchLogBytes },
    log: { ...log, format: log.format ?? (isTerminal ? 'pretty' : 'json') },
  };
}

function completeBucket(bucket: Settings['buckets'][number], clusterReplication: number): Bucket {
  return {
    ...bucket,
    replication: bucket.replication ?? clusterReplication,
    ...(bucket.conflictPolicy === 'linearizable' && {
      readLevel: 'linearizable',
      writeLevel: 'linearizable',
    }),
  };
}

function completeTls(tls: Settings['tls'], resolvePath: ResolvePath): TlsConfig {
  const { certificate, key, ca } = tls;
  const clients = tls.clients ?? (certificate === undefined ? 'off' : 'required');
  return {
    ...tls,
    certificate: certificate && resolvePath(['tls', 'certificate'], certificate),
    key: key && resolvePath(['tls', 'key'], key),
    ca: ca && resolvePath(['tls', 'ca'], ca),
    clients,
    metrics: tls.metrics ?? clients,
    peers: tls.peers ?? (certificate === undefined || ca === undefined ? 'off' : 'required'),
  };
}

function completeAccess(access: Settings['access'], resolvePath: ResolvePath): AccessConfig {
  const { issuer, audience, keys } = access.jwt;
  const hasJwt = issuer !== undefined && audience !== undefined && keys !== undefined;
  return {
    ...access,
    jwt: hasJwt
      ? {
          ...access.jwt,
          issuer,
          audience,
          keys: isUrl(keys) ? keys : resolvePath(['access', 'jwt', 'keys'], keys),
        }
      : undefined,
    auditLog: access.auditLog && resolvePath(['access', 'audit_log'], access.auditLog),
  };
}
