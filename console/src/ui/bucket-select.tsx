import type { ReactElement } from 'react';
import { useBuckets } from '../api/queries.ts';
import { usePermissions, type VerbName } from '../api/session.ts';
import type { Bucket } from '../gen/kindred/v1/bucket_pb.ts';
import { Field } from './field.tsx';

/** Returns the buckets in which the identity has one of the verbs on at least one prefix, starting with `default`. */
export function usePermittedBuckets(...verbs: VerbName[]): readonly Bucket[] | undefined {
  const { prefixes } = usePermissions();
  return useBuckets()
    .data?.filter(({ name }) => verbs.some((verb) => prefixes(verb, name).length > 0))
    .sort((a, b) => Number(b.name === 'default') - Number(a.name === 'default'));
}

interface BucketSelectProps {
  readonly verbs: readonly VerbName[];
  readonly value: string;
  onChange(bucket: string): void;
}

export function BucketSelect({ verbs, value, onChange }: BucketSelectProps): ReactElement {
  const names = usePermittedBuckets(...verbs)?.map(({ name }) => name) ?? [];
  return (
    <Field label="Bucket">
      <select value={value} onChange={(event) => onChange(event.target.value)}>
        {!names.includes(value) && <option disabled>{value}</option>}
        {names.map((name) => (
          <option key={name}>{name}</option>
        ))}
      </select>
    </Field>
  );
}
