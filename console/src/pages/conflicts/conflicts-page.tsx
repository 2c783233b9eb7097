import { GitMerge, Search } from 'lucide-react';
import { type ReactElement, useCallback, useEffect, useState } from 'react';
import { useSearchParams } from 'wouter';
import { guardedKey, keyOfQuery } from '../../api/keys.ts';
import { useBuckets } from '../../api/queries.ts';
import { usePermissions } from '../../api/session.ts';
import { confirmDiscard } from '../../shell/drafts.ts';
import { keyLink, type LinkedKey } from '../../shell/links.ts';
import { keyOfText, keyText } from '../../text/bytes.ts';
import { BucketSelect, usePermittedBuckets } from '../../ui/bucket-select.tsx';
import { Button } from '../../ui/button.tsx';
import { Field } from '../../ui/field.tsx';
import { Page } from '../../ui/page.tsx';
import { Denied, Empty, Loaded, Notice } from '../../ui/states.tsx';
import { ConflictList } from './conflict-list.tsx';
import './conflicts.css';
import { NoConflicts } from './no-conflicts.tsx';
import { Resolver } from './resolver.tsx';
import { useConflictScan } from './use-conflict-scan.ts';

export function ConflictsPage(): ReactElement {
  const buckets = useBuckets();
  return (
    <Page title="Conflicts" description="What needs a decision?">
      {buckets.data === undefined ? <Loaded query={buckets}>{() => undefined}</Loaded> : <ConflictSearch />}
    </Page>
  );
}

function ConflictSearch(): ReactElement {
  const [query, setQuery] = useSearchParams();
  const { may, prefixes } = usePermissions();
  const permitted = usePermittedBuckets('read');
  const bucket = query.get('bucket') || (permitted?.[0]?.name ?? 'default');
  const [granted = new Uint8Array()] = prefixes('read', bucket).toSorted((a, b) => a.length - b.length);
  const prefix = query.get('prefix') ?? keyText(granted);
  const [typed, setTyped] = useState(prefix);
  useEffect(() => setTyped(prefix), [prefix]);
  const [scans, setScans] = useState(0);
  return (
    <>
      <form
        className="conflicts-search"
        aria-label="Find conflicts"
        onSubmit={(event) => {
          event.preventDefault();
          if (!confirmDiscard()) return;
          setQuery(typed === '' ? { bucket } : { bucket, prefix: typed });
          setScans(scans + 1);
        }}
      >
        <BucketSelect verbs={['read']} value={bucket} onChange={(name) => setQuery({ bucket: name })} />
        <Field label="Prefix">
          <input
            placeholder="All keys"
            spellCheck={false}
            autoCapitalize="off"
            value={typed}
            onChange={({ target }) => setTyped(target.value)}
          />
        </Field>
        <Button type="submit" icon={Search}>
          Scan
        </Button>
      </form>
      {prefix !== '' && may('read', bucket) && (
        <Notice tone="neutral">
          A scan with a prefix skips key groups. To include them, clear the prefix.
        </Notice>
      )}
      {may('read', bucket, keyOfText(prefix)) ? (
        <Conflicts
          key={JSON.stringify([bucket, prefix, scans])}
          bucket={bucket}
          prefix={prefix}
          selected={keyOfQuery(bucket, query)}
        />
      ) : (
        <Denied requires="the read permission on all keys with this prefix" />
      )}
    </>
  );
}

interface ConflictsProps {
  readonly bucket: string;
  readonly prefix: string;
  readonly selected: LinkedKey | undefined;
}

function Conflicts({ bucket, prefix, selected }: ConflictsProps): ReactElement {
  const scan = useConflictScan(bucket, prefix);
  const { may } = usePermissions();
  const settings = useBuckets().data?.find(({ name }) => name === bucket);
  const [resolved, setResolved] = useState<ReadonlySet<string>>(new Set());
  const onRead = useCallback((link: string, hasSiblings: boolean) => {
    setResolved(
      (last) => new Set(hasSiblings ? [...last].filter((other) => other !== link) : [...last, link]),
    );
  }, []);
  if (selected === undefined && scan.status === 'done' && scan.keys.length === 0) {
    return <NoConflicts bucket={settings} prefix={prefix} />;
  }
  return (
    <div className="conflicts-layout">
      <ConflictList scan={scan} prefix={prefix} selected={selected} resolved={resolved} />
      {selected === undefined ? (
        <div className="card">
          <Empty
            icon={GitMerge}
            tone="accent"
            title={scan.keys.length > 0 ? 'Choose a key' : 'No conflicts found so far'}
          >
            Siblings are values whose writers didn't see each other's writes. Choose a key to compare its
            siblings, and then keep one or merge them.
          </Empty>
        </div>
      ) : may('read', bucket, guardedKey(selected)) ? (
        <Resolver key={keyLink('conflicts', selected)} target={selected} onRead={onRead} />
      ) : (
        <Denied requires="the read permission on this key" />
      )}
    </div>
  );
}
