/** Converts between a bucket, the fields of its form, and the settings that `ClusterService` accepts. */

import { durationMs } from '@bufbuild/protobuf/wkt';
import { type Bucket, ConflictPolicy } from '../../gen/kindred/v1/bucket_pb.ts';
import { BlindWrite, ConsistencyLevel, Durability, Handoff } from '../../gen/kindred/v1/types_pb.ts';

export interface Setting {
  readonly name: keyof Values;
  readonly label: string;
  readonly hint?: string;
  /** The choices, with the default first. A setting without choices is a number. */
  readonly options?: readonly string[];
  readonly range?: readonly [min: number, max: number];
  /** The conflict policies that the setting applies to. Default: all. */
  readonly policies?: readonly string[];
}

/** The values as a configuration file spells them. An empty value selects the default. */
export type Values = Readonly<
  Record<
    | 'conflict_policy'
    | 'replication'
    | 'read_level'
    | 'write_level'
    | 'durability'
    | 'handoff'
    | 'blind_write'
    | 'ttl_ms'
    | 'value_bytes_max'
    | 'siblings_warn'
    | 'siblings_max',
    string
  >
>;

const levels = ['quorum', 'one', 'two', 'three', 'all'];
const eventual = ['siblings', 'last-write-wins'];

const settings: readonly Setting[] = [
  {
    name: 'conflict_policy',
    label: 'Conflict policy',
    hint: "It can't be changed later.",
    options: [...eventual, 'linearizable'],
  },
  {
    name: 'replication',
    label: 'Replication factor',
    hint: 'The number of replicas of each key.',
    range: [1, 15],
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
    label: 'Default TTL (ms)',
    hint: 'Without a TTL, values never expire.',
    range: [1, 315_360_000_000],
  },
  { name: 'value_bytes_max', label: 'Maximum value size (bytes)', range: [1, 1_048_576] },
  { name: 'siblings_warn', label: 'Sibling warning threshold', range: [2, 1000], policies: ['siblings'] },
  { name: 'siblings_max', label: 'Maximum siblings', range: [2, 1000], policies: ['siblings'] },
];

export function settingsFor({ conflict_policy: policy }: Values): readonly Setting[] {
  return settings.filter(({ policies }) => policies?.includes(policy) ?? true);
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
    read_level: word(ConsistencyLevel, bucket.defaultRead),
    write_level: word(ConsistencyLevel, bucket.defaultWrite),
    durability: word(Durability, bucket.defaultDurability),
    handoff: word(Handoff, bucket.defaultHandoff),
    blind_write: word(BlindWrite, bucket.defaultBlindWrite),
    ttl_ms: bucket.defaultTtl === undefined ? '' : String(durationMs(bucket.defaultTtl)),
    value_bytes_max: String(bucket.maxValueBytes),
    siblings_warn: String(bucket.warnSiblings),
    siblings_max: String(bucket.maxSiblings),
  };
}

/** Returns only the visible settings that the user changed, so that concurrent changes to other settings survive. */
export function changedSettings(before: Values, after: Values): Record<string, string> {
  const changed = settingsFor(after).filter(({ name }) => after[name] !== before[name]);
  return Object.fromEntries(changed.map(({ name }) => [name, after[name]]));
}
