/** Converts between a bucket, the fields of its form, and the settings that `ClusterService` accepts. */

import { durationMs } from '@bufbuild/protobuf/wkt';
import { type Bucket, ConflictPolicy } from '../../gen/kindred/v1/bucket_pb.ts';
import { BlindWrite, ConsistencyLevel, Durability, Handoff } from '../../gen/kindred/v1/types_pb.ts';
import { copiesText } from '../../text/regions.ts';
import { isValidTtl, ttlHint, ttlMsOf, ttlText } from '../../text/ttl.ts';

export interface Setting {
  readonly name: keyof Values;
  readonly label: string;
  readonly hint?: string;
  /** What an empty field means. */
  readonly placeholder?: string;
  /** The choices, with the default first. A setting without choices is a number if it has a range, and text otherwise. */
  readonly options?: readonly string[];
  readonly range?: readonly [min: number, max: number];
  /** The conflict policies that the setting applies to. Default: all. */
  readonly policies?: readonly string[];
}

/** The values as a configuration file spells them, except that durations have units. An empty value selects the default. */
export type Values = Readonly<
  Record<
    | 'conflict_policy'
    | 'replication'
    | 'copies'
    | 'leader_region'
    | 'read_level'
    | 'write_level'
    | 'durability'
    | 'handoff'
    | 'blind_write'
    | 'ttl_ms'
    | 'history'
    | 'history_ms'
    | 'value_bytes_max'
    | 'siblings_warn'
    | 'siblings_max',
    string
  >
>;

const levels = ['quorum', 'one', 'two', 'three', 'all'];
const regionalLevels = ['local-quorum', 'each-quorum', 'local-one'];
const eventual = ['siblings', 'last-write-wins'];

const settings: readonly Setting[] = [
  {
    name: 'conflict_policy',
    label: 'Conflict policy',
    options: [...eventual, 'linearizable'],
  },
  {
    name: 'replication',
    label: 'Replication factor',
    hint: 'The number of replicas of each key.',
    placeholder: 'Same as the cluster',
    range: [1, 15],
  },
  { name: 'copies', label: 'Copies', hint: 'For example: eu=3, us=3' },
  {
    name: 'leader_region',
    label: 'Leader region',
    hint: 'Requests are fastest in this region.',
    placeholder: 'The one with most copies',
    policies: ['linearizable'],
  },
  {
    name: 'read_level',
    label: 'Read level',
    hint: 'How many replicas must respond.',
    options: levels,
    policies: eventual,
  },
  {
    name: 'write_level',
    label: 'Write level',
    hint: 'How many replicas must acknowledge.',
    options: [...levels, 'any'],
    policies: eventual,
  },
  {
    name: 'durability',
    label: 'Durability',
    hint: 'Which replicas flush a write to disk.',
    options: ['sync-quorum', 'sync-one', 'buffered'],
    policies: eventual,
  },
  {
    name: 'handoff',
    label: 'Handoff',
    hint: 'With sloppy, fallback nodes count too.',
    options: ['strict', 'sloppy'],
    policies: eventual,
  },
  {
    name: 'blind_write',
    label: 'Blind writes',
    hint: 'For writes without a context.',
    options: ['overwrite', 'add-sibling', 'reject'],
  },
  {
    name: 'ttl_ms',
    label: 'Default TTL',
    hint: 'For example: 30s, 1h30m or 7d',
    placeholder: 'Never expires',
  },
  {
    name: 'history',
    label: 'History (writes per key)',
    hint: 'Shows who changed a key, and lets you revert it.',
    placeholder: 'No history',
    range: [1, 1000],
  },
  { name: 'history_ms', label: 'History age', hint: 'How long a replaced write stays.', placeholder: '7d' },
  {
    name: 'value_bytes_max',
    label: 'Maximum value size (bytes)',
    placeholder: '1048576',
    range: [1, 1_048_576],
  },
  {
    name: 'siblings_warn',
    label: 'Sibling warning threshold',
    placeholder: '25',
    range: [2, 1000],
    policies: ['siblings'],
  },
  {
    name: 'siblings_max',
    label: 'Maximum siblings',
    placeholder: '100',
    range: [2, 1000],
    policies: ['siblings'],
  },
];

/** `regions` is empty if the cluster has no regions. */
export function settingsFor(
  { conflict_policy: policy, history }: Values,
  regions: readonly string[] = [],
): readonly Setting[] {
  const hidden = regions.length === 0 ? ['copies', 'leader_region'] : ['replication'];
  if (history === '') hidden.push('history_ms');
  return settings
    .filter(({ name, policies }) => !hidden.includes(name) && (policies?.includes(policy) ?? true))
    .map((setting) => {
      if (setting.name === 'leader_region') return { ...setting, options: regions };
      if (setting.name === 'replication' && policy === 'linearizable')
        return { ...setting, hint: "In a linearizable bucket, it can't be changed later." };
      const isLevel = regions.length > 0 && setting.name.endsWith('_level');
      return isLevel ? { ...setting, options: [...(setting.options ?? []), ...regionalLevels] } : setting;
    });
}

export const defaults: Values = Object.fromEntries(
  settings.map(({ name, options }) => [name, options?.[0] ?? '']),
) as Values;

function word(names: object, value: number): string {
  const [name = ''] = Object.entries(names).find(([, number]) => number === value) ?? [];
  return name.toLowerCase().replaceAll('_', '-');
}

export function valuesOf(bucket: Bucket): Values {
  return {
    conflict_policy: word(ConflictPolicy, bucket.conflictPolicy),
    replication: String(bucket.replication),
    copies: copiesText(bucket.copies),
    leader_region: bucket.leaderRegion,
    read_level: word(ConsistencyLevel, bucket.defaultRead),
    write_level: word(ConsistencyLevel, bucket.defaultWrite),
    durability: word(Durability, bucket.defaultDurability),
    handoff: word(Handoff, bucket.defaultHandoff),
    blind_write: word(BlindWrite, bucket.defaultBlindWrite),
    ttl_ms: bucket.defaultTtl === undefined ? '' : ttlText(durationMs(bucket.defaultTtl)),
    history: String(bucket.history ?? ''),
    history_ms: bucket.historyAge === undefined ? '' : ttlText(durationMs(bucket.historyAge)),
    value_bytes_max: String(bucket.maxValueBytes),
    siblings_warn: String(bucket.warnSiblings),
    siblings_max: String(bucket.maxSiblings),
  };
}

/** Returns the defaults for a new bucket. With regions, it inherits the copies and the regional quorum levels of the default bucket. */
export function newValues(defaultBucket: Bucket | undefined): Values {
  const {
    copies,
    read_level: read,
    write_level: write,
  } = defaultBucket === undefined ? defaults : valuesOf(defaultBucket);
  const inherited = (level: string): string =>
    copies !== '' && level.endsWith('-quorum') ? level : 'quorum';
  return { ...defaults, copies, read_level: inherited(read), write_level: inherited(write) };
}

/** Returns only the visible settings that the user changed, so that concurrent changes to other settings survive. */
export function changedSettings(
  before: Values,
  after: Values,
  regions: readonly string[] = [],
): Record<string, string> {
  // The server requires both levels when a bucket gains its second region, because a quorum then spans regions.
  const needsLevels = !before.copies.includes(',') && after.copies.includes(',');
  const changed = settingsFor(after, regions).filter(
    ({ name }) => after[name] !== before[name] || (needsLevels && name.endsWith('_level')),
  );
  const sent = (name: keyof Values): string =>
    String((name.endsWith('_ms') ? ttlMsOf(after[name]) : undefined) ?? after[name]);
  return Object.fromEntries(changed.map(({ name }) => [name, sent(name)]));
}

/** Returns what is wrong with the form, in the terms of its labels. */
export function problemOf(values: Values): string | undefined {
  const shown = settingsFor(values);
  if (!isValidTtl(values.ttl_ms)) return `The default TTL is not valid. ${ttlHint}`;
  const ageMs = values.history === '' ? 1000 : (ttlMsOf(values.history_ms || '7d') ?? 0);
  if (ageMs < 1000 || ageMs > 3650 * 86_400_000)
    return 'Enter a history age between one second and ten years, such as 12h or 30d.';
  const [warn = 0, max = 0] = shown
    .filter(({ name }) => name.startsWith('siblings_'))
    .map(({ name, placeholder }) => Number(values[name] || placeholder));
  if (warn <= max) return undefined;
  return `The sibling warning threshold is ${warn}, which is above the maximum of ${max} siblings. Lower the threshold too.`;
}
