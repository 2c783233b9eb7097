/** Constraints between configuration fields. `settings.ts` validates individual fields. */

import { hostPort } from '../core/host-port.ts';
import { machineCount } from '../core/layout/machines.ts';
import { replicationOf } from '../core/layout/regions.ts';
import { asWritten, type Config } from './config.ts';
import { isUrl } from './host.ts';
import type { Path, Problem } from './problem.ts';
import { checkRegions } from './regions.ts';
import type { RawBucket } from './schema.ts';
import type { RawConfig } from './settings.ts';
import { checkShards, portsOf } from './shards.ts';
import { checkTls } from './tls-config.ts';

export function checkRelations(config: Config, raw: RawConfig, problems: Problem[]): void {
  const members = machineCount(config.members);
  if (config.cluster.replication > members) {
    problems.push({
      paths: [['cluster', 'replication'], ['members']],
      message: `is ${config.cluster.replication}, but members has only ${members}: ${members < config.members.length ? 'the shards of a machine store only one replica, so ' : ''}add members or lower it`,
    });
  }
  if (config.initialClusterState === 'standalone' && (members > 1 || config.join.length > 0)) {
    problems.push({
      paths: [['initial_cluster_state']],
      message: 'is standalone, but this node has other members or seeds: remove the setting',
    });
  }
  duplicates(raw.members.map((member) => member.id)).forEach((index) => {
    problems.push({
      paths: [['members', index, 'id']],
      message: `${raw.members[index]?.id} is listed twice: give each member a unique, permanent ID`,
    });
  });
  checkAddresses(raw, problems);
  checkShards(config, raw, problems);
  checkSeeds(config, problems);
  duplicates(raw.buckets.map((bucket) => bucket.name)).forEach((index) => {
    problems.push({
      paths: [['buckets', index, 'name']],
      message: `${raw.buckets[index]?.name} is listed twice: merge the two entries`,
    });
  });
  raw.buckets.forEach((bucket, index) => {
    checkBucket(bucket, index, config.cluster.replication, problems);
  });
  checkRegions(config, raw, problems);
  checkJwt(raw.access.jwt, problems);
  if (config.http.console && !config.http.api) {
    problems.push({
      paths: [
        ['http', 'console'],
        ['http', 'api'],
      ],
      message: 'is true, but http.api is false: the console uses the HTTP API, so enable both',
    });
  }
  if (config.storage.copyOf === config.cluster.id) {
    problems.push({
      paths: [
        ['storage', 'copy_of'],
        ['cluster', 'id'],
      ],
      message: `is ${config.cluster.id}, and so is cluster.id: give the new cluster its own ID (--cluster-id)`,
    });
  }
  checkTls(config.tls, problems);
  checkLowerBounds(config, raw, problems);
}

/** A setting whose minimum depends on another setting. */
interface LowerBound {
  readonly field: NumberSetting;
  readonly from: NumberSetting | 'buckets.value_bytes_max';
  /** The minimum value of `field`. Defaults to the value of the `from` setting. */
  readonly least?: number;
  /** Why the bound exists, and which of the two settings to change. */
  readonly why: string;
}

type NumberSections = Pick<
  RawConfig,
  'timeouts' | 'limits' | 'peers' | 'heartbeat' | 'failure_detector' | 'hints' | 'tombstones'
>;

/** A path such as `timeouts.request_ms`. */
type NumberSetting = {
  [Section in keyof NumberSections]: `${Section}.${keyof NumberSections[Section] & string}`;
}[keyof NumberSections];

function checkLowerBounds(config: Config, raw: RawConfig, problems: Problem[]): void {
  const written = asWritten(config) as NumberSections;
  const valueAt = (path: string): number => {
    const [section, name] = path.split('.') as [keyof NumberSections, never];
    return written[section][name];
  };
  for (const { field, from, least = valueAt(from), why } of lowerBounds(config, raw)) {
    if (valueAt(field) >= least) continue;
    problems.push({
      paths: [field.split('.'), from.split('.')],
      message: `is ${valueAt(field)}, but ${from} requires at least ${least}: ${why}`,
    });
  }
}

/** The extra bytes reserved for the rest of a message that carries a value or record. */
const envelopeBytes = 64 * 1024;

function lowerBounds(config: Config, { timeouts, limits, hints }: RawConfig): LowerBound[] {
  const valueBytesMax = Math.max(...config.buckets.map((bucket) => bucket.valueBytesMax));
  const copies = Math.min(config.cluster.replication, config.members.length);
  const frameBytes = (copies + 1) * limits.record_bytes_max + envelopeBytes;
  return [
    {
      field: 'timeouts.request_ms_max',
      from: 'timeouts.request_ms',
      why: 'the default deadline must not exceed the longest one; raise the first or lower the second',
    },
    {
      field: 'timeouts.request_ms',
      from: 'timeouts.deadline_margin_ms',
      least: timeouts.deadline_margin_ms * 2 + 1,
      why: 'the margin must be less than half of the deadline',
    },
    {
      field: 'tombstones.grace_ms',
      from: 'timeouts.request_ms_max',
      least: timeouts.request_ms_max + 10_000,
      why: 'in-flight requests must complete or expire before a tombstone is collected; raise the first or lower the second',
    },
    {
      field: 'tombstones.grace_ms',
      from: 'hints.age_ms_max',
      least: 4 * hints.age_ms_max,
      why: 'hints must expire long before a newer tombstone is collected; raise the first or lower the second',
    },
    {
      field: 'peers.reconnect_ms_max',
      from: 'peers.reconnect_ms',
      why: 'the maximum delay must not be shorter than the initial delay; raise the first or lower the second',
    },
    {
      field: 'limits.record_bytes_max',
      from: 'buckets.value_bytes_max',
      least: 2 * valueBytesMax,
      why: 'a record must fit two concurrent writes of the largest value; raise the first or lower the second in every bucket',
    },
    {
      field: 'limits.message_bytes_max',
      from: 'buckets.value_bytes_max',
      least: valueBytesMax + envelopeBytes,
      why: 'a message must fit the largest value plus 64 KiB of overhead; raise the first or lower the second',
    },
    {
      field: 'limits.message_bytes_max',
      from: 'limits.batch_bytes_max',
      least: limits.batch_bytes_max + envelopeBytes,
      why: 'a message must fit the largest batch plus 64 KiB of overhead; raise the first or lower the second',
    },
    {
      field: 'limits.bytes_in_flight_max',
      from: 'limits.message_bytes_max',
      why: 'the node must be able to admit the largest request; raise the first or lower the second',
    },
    {
      field: 'peers.frame_bytes_max',
      from: 'limits.record_bytes_max',
      // With regions, nodes raise the limit as needed (peer-link/link-limits.ts).
      least: config.members[0]?.region === undefined ? frameBytes : 0,
      why: 'a frame must fit N + 1 records of the largest size, because merges of concurrent writes are never rejected; raise the first or lower the second',
    },
    {
      field: 'peers.queue_bytes_max',
      from: 'peers.frame_bytes_max',
      why: 'the queue must fit the largest frame; raise the first or lower the second',
    },
    {
      field: 'failure_detector.failed_phi',
      from: 'failure_detector.suspect_phi',
      why: 'a node must become suspect before it is declared failed; raise the first or lower the second',
    },
    {
      field: 'failure_detector.acceptable_pause_ms',
      from: 'heartbeat.interval_ms',
      why: 'one lost heartbeat must not make a node suspect; raise the first or lower the second',
    },
    {
      field: 'failure_detector.suspicion_ms',
      from: 'failure_detector.probe_timeout_ms',
      why: 'an indirect probe must have time to complete; raise the first or lower the second',
    },
  ];
}

function checkJwt(jwt: RawConfig['access']['jwt'], problems: Problem[]): void {
  const required = ['issuer', 'audience', 'keys'] as const;
  const missing = required.filter((field) => jwt[field] === undefined);
  const set = required.find((field) => jwt[field] !== undefined);
  if (set !== undefined && missing.length > 0) {
    const others = missing.map((field) => `access.jwt.${field}`).join(' and ');
    const message = `is set without ${others}: verifying a token requires all three`;
    problems.push({ paths: [['access', 'jwt', set]], message });
  } else if (jwt.keys !== undefined && isUrl(jwt.keys) && !secureUrl.test(jwt.keys)) {
    const message =
      'must be a file or begin with https://, because anyone who can alter these keys can forge tokens';
    problems.push({ paths: [['access', 'jwt', 'keys']], message });
  }
}

/** Allow plain HTTP only on loopback, because an attacker who tampers with the JWT keys in transit could forge any token. */
const secureUrl = /^(https:\/\/|http:\/\/(127\.0\.0\.1|\[::1\]|localhost)[:/])/i;

function checkSeeds(config: Config, problems: Problem[]): void {
  const ids = new Set<string>(config.members.map(({ id }) => id));
  config.gossip.seeds.forEach((seed, index) => {
    if (ids.has(seed)) return;
    problems.push({
      paths: [['gossip', 'seeds', index], ['members']],
      message: `is ${seed}, but no member has that ID: list only members, or leave the list empty`,
    });
  });
}

function checkBucket(bucket: RawBucket, index: number, replication: number, problems: Problem[]): void {
  const at = (field: string): Path => ['buckets', index, field];
  const own =
    bucket.copies === undefined
      ? (bucket.replication ?? replication)
      : replicationOf(bucket.copies).replication;
  if (own > replication && bucket.copies === undefined) {
    problems.push({
      paths: [at('replication'), ['cluster', 'replication']],
      message: `is ${own}, but cluster.replication is ${replication}: raise the second or lower the first`,
    });
  }
  checkPolicy(bucket, at, problems);
  for (const field of ['read_level', 'write_level'] as const) {
    const needed = bucket[field] === 'two' ? 2 : bucket[field] === 'three' ? 3 : 1;
    if (needed > own) {
      problems.push({
        paths: [at(field)],
        message: `is ${bucket[field]}, but the bucket has ${own} replicas: choose quorum or all, or raise its replication`,
      });
    }
  }
  if (bucket.siblings_max < bucket.siblings_warn) {
    problems.push({
      paths: [at('siblings_max'), at('siblings_warn')],
      message: `is ${bucket.siblings_max}, less than siblings_warn ${bucket.siblings_warn}: raise the first or lower the second`,
    });
  }
}

/** Rejects settings that don't apply to linearizable buckets. A setting that has its default value counts as unset. */
function checkPolicy(bucket: RawBucket, at: (field: string) => Path, problems: Problem[]): void {
  const isLinearizable = bucket.conflict_policy === 'linearizable';
  for (const field of ['read_level', 'write_level'] as const) {
    if (bucket[field] === 'quorum' || (bucket[field] === 'linearizable') === isLinearizable) continue;
    const message = isLinearizable
      ? `is ${bucket[field]}, but a linearizable bucket has only one level: remove this setting`
      : `is linearizable, but conflict_policy is ${bucket.conflict_policy}: set conflict_policy to linearizable, or choose another level`;
    problems.push({ paths: [at(field), at('conflict_policy')], message });
  }
  if (!isLinearizable) return;
  const others = { durability: 'sync-quorum', handoff: 'strict' } as const;
  for (const field of ['durability', 'handoff'] as const) {
    if (bucket[field] === others[field]) continue;
    const message = `is ${bucket[field]}, but a linearizable bucket supports only ${others[field]}: remove this setting`;
    problems.push({ paths: [at(field), at('conflict_policy')], message });
  }
  if (bucket.blind_write !== 'add-sibling') return;
  const message = 'is add-sibling, but a linearizable bucket has no siblings: choose overwrite or reject';
  problems.push({ paths: [at('blind_write'), at('conflict_policy')], message });
}

function checkAddresses(raw: RawConfig, problems: Problem[]): void {
  const taken = new Map<string, string>();
  raw.members.forEach((member, index) => {
    for (const field of ['client_port', 'peer_port', 'http_port'] as const) {
      const ports = portsOf(member, field);
      const addresses = ports.map((port) => hostPort({ host: member.host, port }));
      const range = ports.length > 1 ? `, whose shards need the ports up to ${ports.at(-1)}` : '';
      const address = addresses.find((each) => taken.has(each));
      if (address === undefined) {
        for (const each of addresses) taken.set(each, `members[${index}].${field} (${member.id}${range})`);
      } else {
        problems.push({
          paths: [['members', index, field]],
          message: `${address} is already used by ${taken.get(address)}: choose another port`,
        });
      }
    }
  });
}

/** Returns the indexes of repeated names. */
function duplicates(names: readonly string[]): number[] {
  return names.flatMap((name, index) => (names.indexOf(name) < index ? [index] : []));
}
