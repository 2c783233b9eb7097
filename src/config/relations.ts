/**
 * Rules between fields of a configuration. Every problem names both fields and says what to change. `settings.ts` checks each field
 * by itself.
 */

import type { Config } from './config.ts';
import { isUrl } from './host.ts';
import type { RawBucket } from './schema.ts';
import type { RawConfig } from './settings.ts';
import { tlsProblems } from './tls-config.ts';

/** Where a field is: names and indexes, as in `['members', 1, 'zone']`. */
export type Path = readonly (string | number)[];

/** A rule that is broken. `paths` are the fields that it is about, and the message begins with the first one. */
export interface Problem {
  readonly paths: readonly Path[];
  readonly message: string;
}

/** `members[1].zone`, as people write it. */
export function pathText(path: Path): string {
  return path
    .map((part, index) => (typeof part === 'number' ? `[${part}]` : index === 0 ? part : `.${part}`))
    .join('');
}

/** Adds a problem for every relation between fields of `config` that does not hold. */
export function checkRelations(config: Config, raw: RawConfig, problems: Problem[]): void {
  const members = config.members.length;
  if (config.cluster.replication > members) {
    problems.push({
      paths: [['cluster', 'replication'], ['members']],
      message: `is ${config.cluster.replication}, but members has only ${members}: add members or lower it`,
    });
  }
  duplicates(raw.members.map((member) => member.id)).forEach((index) => {
    problems.push({
      paths: [['members', index, 'id']],
      message: `${raw.members[index]?.id} is there twice: ids are names for ever, give each member its own`,
    });
  });
  checkAddresses(raw, problems);
  checkSeeds(config, problems);
  duplicates(raw.buckets.map((bucket) => bucket.name)).forEach((index) => {
    problems.push({
      paths: [['buckets', index, 'name']],
      message: `${raw.buckets[index]?.name} is there twice: merge the two`,
    });
  });
  raw.buckets.forEach((bucket, index) => {
    checkBucket(bucket, index, config.cluster.replication, problems);
  });
  checkJwt(raw.access.jwt, problems);
  for (const { fields, message } of tlsProblems(config.tls)) {
    problems.push({ paths: fields.map((field) => ['tls', field]), message });
  }
  checkLowerBounds(config, raw, problems);
}

/** A setting whose minimum depends on another setting. */
interface LowerBound {
  readonly field: NumberSetting;
  readonly from: NumberSetting | 'buckets.value_bytes_max';
  /** The minimum of `field`. It defaults to the value of `from`. */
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
  const valueAt = (path: string): number => {
    const [section, name] = path.split('.') as [keyof NumberSections, never];
    return raw[section][name];
  };
  for (const { field, from, least = valueAt(from), why } of lowerBounds(config, raw)) {
    if (valueAt(field) >= least) continue;
    problems.push({
      paths: [field.split('.'), from.split('.')],
      message: `is ${valueAt(field)}, but ${from} asks for at least ${least}: ${why}`,
    });
  }
}

/** Room for what surrounds a value or a record in a message. */
const envelopeBytes = 64 * 1024;

function lowerBounds(config: Config, { timeouts, limits, hints }: RawConfig): LowerBound[] {
  const valueBytesMax = Math.max(...config.buckets.map((bucket) => bucket.valueBytesMax));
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
      why: 'whatever was sent before must have arrived or died when a deletion is forgotten; raise the first or lower the second',
    },
    {
      field: 'tombstones.grace_ms',
      from: 'hints.age_ms_max',
      least: 4 * hints.age_ms_max,
      why: 'hints must be gone long before a deletion that is newer is forgotten; raise the first or lower the second',
    },
    {
      field: 'peers.reconnect_ms_max',
      from: 'peers.reconnect_ms',
      why: 'the longest pause must not be shorter than the first; raise the first or lower the second',
    },
    {
      field: 'limits.record_bytes_max',
      from: 'buckets.value_bytes_max',
      least: 2 * valueBytesMax,
      why: 'two racing writers of the largest value must fit; raise the first or lower the second in every bucket',
    },
    {
      field: 'limits.message_bytes_max',
      from: 'buckets.value_bytes_max',
      least: valueBytesMax + envelopeBytes,
      why: 'a message must carry the largest value and 64 KiB around it; raise the first or lower the second',
    },
    {
      field: 'limits.message_bytes_max',
      from: 'limits.batch_bytes_max',
      least: limits.batch_bytes_max + envelopeBytes,
      why: 'a message must carry the largest batch and 64 KiB around it; raise the first or lower the second',
    },
    {
      field: 'limits.bytes_in_flight_max',
      from: 'limits.message_bytes_max',
      why: 'one request of the largest size must be able to start; raise the first or lower the second',
    },
    {
      field: 'peers.frame_bytes_max',
      from: 'limits.record_bytes_max',
      least:
        (Math.min(config.cluster.replication, config.members.length) + 1) * limits.record_bytes_max +
        envelopeBytes,
      why: 'a frame must carry one record of the largest size for each of the N replicas and one more, because merges of racing writes are never refused; raise the first or lower the second',
    },
    {
      field: 'peers.queue_bytes_max',
      from: 'peers.frame_bytes_max',
      why: 'one frame of the largest size must fit into the queue; raise the first or lower the second',
    },
    {
      field: 'failure_detector.failed_phi',
      from: 'failure_detector.suspect_phi',
      why: 'a node is suspected before it counts as failed; raise the first or lower the second',
    },
    {
      field: 'failure_detector.acceptable_pause_ms',
      from: 'heartbeat.interval_ms',
      why: 'one lost heartbeat must not make a suspect; raise the first or lower the second',
    },
    {
      field: 'failure_detector.suspicion_ms',
      from: 'failure_detector.probe_timeout_ms',
      why: 'helpers must have had the time to answer once; raise the first or lower the second',
    },
  ];
}

function checkJwt(jwt: RawConfig['access']['jwt'], problems: Problem[]): void {
  const required = ['issuer', 'audience', 'keys'] as const;
  const missing = required.filter((field) => jwt[field] === undefined);
  const set = required.find((field) => jwt[field] !== undefined);
  if (set !== undefined && missing.length > 0) {
    const others = missing.map((field) => `access.jwt.${field}`).join(' and ');
    const message = `is set without ${others}: a token is checked against all three`;
    problems.push({ paths: [['access', 'jwt', set]], message });
  } else if (jwt.keys !== undefined && isUrl(jwt.keys) && !secureUrl.test(jwt.keys)) {
    const message = 'must be a file or begin with https://, because everything rests on these keys';
    problems.push({ paths: [['access', 'jwt', 'keys']], message });
  }
}

/** An attacker who can change the keys in transit can forge any token, so plain HTTP is allowed only on the loopback interface. */
const secureUrl = /^(https:\/\/|http:\/\/(127\.0\.0\.1|\[::1\]|localhost)[:/])/i;

/** Every seed is a member. */
function checkSeeds(config: Config, problems: Problem[]): void {
  const ids = new Set<string>(config.members.map(({ id }) => id));
  config.gossip.seeds.forEach((seed, index) => {
    if (ids.has(seed)) return;
    problems.push({
      paths: [['gossip', 'seeds', index], ['members']],
      message: `is ${seed}, but members has no such id: name members, or leave the list empty`,
    });
  });
}

function checkBucket(bucket: RawBucket, index: number, replication: number, problems: Problem[]): void {
  const at = (field: string): Path => ['buckets', index, field];
  const own = bucket.replication ?? replication;
  if (own > replication) {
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

/**
 * Linearizable keys can be read and written in only one way. A setting that equals the default of other buckets counts as not
 * set.
 */
function checkPolicy(bucket: RawBucket, at: (field: string) => Path, problems: Problem[]): void {
  const isLinearizable = bucket.conflict_policy === 'linearizable';
  for (const field of ['read_level', 'write_level'] as const) {
    if (bucket[field] === 'quorum' || (bucket[field] === 'linearizable') === isLinearizable) continue;
    const message = isLinearizable
      ? `is ${bucket[field]}, but a linearizable bucket has one level only: leave it out`
      : `is linearizable, but conflict_policy is ${bucket.conflict_policy}: make that linearizable, or choose another level`;
    problems.push({ paths: [at(field), at('conflict_policy')], message });
  }
  if (!isLinearizable) return;
  const others = { durability: 'sync-quorum', handoff: 'strict' } as const;
  for (const field of ['durability', 'handoff'] as const) {
    if (bucket[field] === others[field]) continue;
    const message = `is ${bucket[field]}, but a linearizable bucket only has ${others[field]}: leave it out`;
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
      const address = `${member.host}:${member[field]}`;
      const holder = taken.get(address);
      const here = `members[${index}].${field} (${member.id})`;
      if (holder === undefined) taken.set(address, here);
      else {
        problems.push({
          paths: [['members', index, field]],
          message: `${address} is also ${holder}: every port of a host can be used once, choose another`,
        });
      }
    }
  });
}

/** Indexes of items that occurred before. */
function duplicates(names: readonly string[]): number[] {
  return names.flatMap((name, index) => (names.indexOf(name) < index ? [index] : []));
}
