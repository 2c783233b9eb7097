import { useQuery } from '@tanstack/react-query';
import { type ReactElement, useEffect, useEffectEvent, useId, useState } from 'react';
import { keyValue } from '../../api/clients.ts';
import { usePermissions } from '../../api/session.ts';
import { ScanRequest_Content } from '../../gen/kindred/v1/kv_pb.ts';
import { keyText } from '../../text/bytes.ts';
import { BucketSelect } from '../../ui/bucket-select.tsx';
import { Field } from '../../ui/field.tsx';

interface FiltersProps {
  readonly bucket: string;
  readonly prefix: string;
  readonly group: string;
  /** Undefined for a flat list. */
  readonly delimiter: string | undefined;
  onDelimiter(delimiter: string): void;
  onBucket(bucket: string): void;
  onPrefix(prefix: string): void;
  onGroup(group: string): void;
}

export function Filters(props: FiltersProps): ReactElement {
  const { bucket, prefix, group, delimiter, onBucket, onPrefix, onGroup, onDelimiter } = props;
  const { may, prefixes } = usePermissions();
  const mayReadAll = may('read', bucket);
  const groups = useQuery({
    queryKey: ['data-groups', bucket],
    queryFn: ({ signal }) => firstGroups(bucket, signal),
    enabled: mayReadAll,
  }).data;
  return (
    <search className="data-filters">
      <BucketSelect verbs={['read']} value={bucket} onChange={onBucket} />
      <Filter
        key={`prefix ${bucket}`}
        label="Prefix"
        placeholder="All keys"
        value={prefix}
        suggestions={mayReadAll ? [] : prefixes('read', bucket).map(keyText)}
        onChange={onPrefix}
      />
      {mayReadAll && (
        <Filter
          key={`group ${bucket}`}
          label="Group"
          placeholder={groups?.length ? 'Choose a group' : 'No group'}
          value={group}
          suggestions={groups ?? []}
          onChange={onGroup}
        />
      )}
      {delimiter !== undefined && (
        <Filter
          label="Delimiter"
          placeholder="/"
          value={delimiter}
          suggestions={[':', '.']}
          onChange={onDelimiter}
        />
      )}
    </search>
  );
}

async function firstGroups(bucket: string, signal: AbortSignal): Promise<string[]> {
  const groups: string[] = [];
  const request = { range: { bucket }, content: ScanRequest_Content.GROUPS, limit: 100n };
  for await (const { rows } of keyValue.scan(request, { signal })) {
    groups.push(...rows.map(({ key }) => keyText(key?.group ?? new Uint8Array())));
  }
  return groups;
}

interface FilterProps {
  readonly label: string;
  readonly placeholder: string;
  readonly value: string;
  readonly suggestions: readonly string[];
  onChange(value: string): void;
}

/** Reports its text when the user stops typing, because each change starts a scan. */
function Filter({ label, placeholder, value, suggestions, onChange }: FilterProps): ReactElement {
  const [typed, setTyped] = useState<string>();
  const listId = useId();
  const commit = useEffectEvent((text: string) => {
    onChange(text);
    setTyped(undefined);
  });
  useEffect(() => {
    if (typed === undefined) return undefined;
    const timer = setTimeout(() => commit(typed), 250);
    return () => clearTimeout(timer);
  }, [typed]);
  return (
    <>
      <Field label={label}>
        <input
          type="search"
          list={suggestions.length > 0 ? listId : undefined}
          autoComplete="off"
          autoCapitalize="off"
          spellCheck={false}
          placeholder={placeholder}
          value={typed ?? value}
          onChange={(event) => setTyped(event.target.value)}
        />
      </Field>
      <datalist id={listId}>
        {[...new Set(suggestions)].map((suggestion) => (
          <option key={suggestion} value={suggestion} />
        ))}
      </datalist>
    </>
  );
}
