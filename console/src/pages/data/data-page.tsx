/** The Data page. Its URL holds the bucket, the prefix, the group, the view, the delimiter and the selected key. */

import { Database, Lock, MousePointerClick, Plus, Trash2 } from 'lucide-react';
import { type ReactElement, useEffect, useMemo, useState } from 'react';
import { useLocation, useSearchParams } from 'wouter';
import { guardedKey } from '../../api/keys.ts';
import { useBuckets } from '../../api/queries.ts';
import { usePermissions } from '../../api/session.ts';
import type { Bucket } from '../../gen/kindred/v1/bucket_pb.ts';
import type { LongRunning } from '../../gen/kindred/v1/operation_pb.ts';
import { keyLink } from '../../shell/links.ts';
import { keyOfText, keyText } from '../../text/bytes.ts';
import { listText } from '../../text/format.ts';
import { usePermittedBuckets } from '../../ui/bucket-select.tsx';
import { Button } from '../../ui/button.tsx';
import { Page } from '../../ui/page.tsx';
import { Denied, Empty, Loaded } from '../../ui/states.tsx';
import { CreateDialog } from './create-dialog.tsx';
import { DeletePrefixDialog, DeletionProgress } from './delete-prefix-dialog.tsx';
import type { ListView } from './key-rows.tsx';
import type { Place } from './rows.ts';
import type { Scope } from './scope.ts';
import './data.css';
import { Filters } from './filters.tsx';
import { KeyDetail } from './key-detail.tsx';
import { KeyList } from './key-list.tsx';

export function DataPage(): ReactElement {
  const [params] = useSearchParams();
  const [, navigate] = useLocation();
  const { may, prefixes } = usePermissions();
  const bucketsQuery = useBuckets();
  const buckets = usePermittedBuckets('read');
  const [isCreating, setIsCreating] = useState(false);
  useEffect(() => {
    // The Back button can change the bucket, and the form must not move to another one.
    const close = (): void => setIsCreating(false);
    addEventListener('popstate', close);
    return () => removeEventListener('popstate', close);
  }, []);
  const name = params.get('bucket') || (buckets?.[0]?.name ?? 'default');
  const bucket = buckets?.find((candidate) => candidate.name === name);
  const group = params.get('group') ?? '';
  const view = params.get('view') ?? '';
  const separator = params.get('delimiter') ?? '';
  const delimiter = useMemo(() => keyOfText(view === 'list' ? '' : separator || '/'), [view, separator]);
  const key = params.get('key') ?? '';
  // In the tree of a whole bucket, the selected key can be in a group that the list isn't limited to.
  const keyGroup = params.get('keyGroup') ?? '';
  const selected = useMemo(() => {
    const within = keyGroup || group;
    return key === '' ? undefined : { key: keyOfText(key), group: within ? keyOfText(within) : undefined };
  }, [key, keyGroup, group]);
  const readable = may('read', name) ? [''] : prefixes('read', name).map(keyText);
  const prefix =
    params.get('prefix') ??
    readable.find((text) => keyOfText(text).every((byte, index) => byte === selected?.key[index])) ??
    readable[0] ??
    '';
  const scope: Scope = useMemo(
    () => ({ bucket: name, prefix: keyOfText(prefix), group: group === '' ? undefined : keyOfText(group) }),
    [name, prefix, group],
  );
  function linkWith(changes: Readonly<Record<string, string>>): string {
    const next = Object.entries({
      bucket: name,
      group,
      prefix,
      view,
      delimiter: separator,
      key,
      keyGroup: 'key' in changes ? '' : keyGroup,
      ...changes,
    });
    // An empty prefix stays in the URL if the page would otherwise choose a permitted one.
    const kept = next.filter(([field, text]) => text !== '' || (field === 'prefix' && readable[0] !== ''));
    return `/data?${new URLSearchParams(kept)}`;
  }
  const linkTo = (place: Place): string =>
    linkWith({ key: keyText(place.key), keyGroup: group === '' && place.group ? keyText(place.group) : '' });
  const mayCreate = group === '' ? prefixes('write', name).length > 0 : may('write', name);
  const create = bucket !== undefined && mayCreate && (
    <Button variant="primary" icon={Plus} onClick={() => setIsCreating(true)}>
      New key
    </Button>
  );
  return (
    <Page
      title="Data"
      description="Browse and edit keys, and see them change as clients write."
      actions={
        <>
          {bucket !== undefined && <DeletePrefix scope={scope} />}
          {create}
        </>
      }
    >
      <Loaded query={bucketsQuery}>
        {() => (
          <>
            <Filters
              bucket={name}
              prefix={prefix}
              group={group}
              delimiter={view === 'list' ? undefined : separator}
              onDelimiter={(next) => navigate(linkWith({ delimiter: next }), { replace: true })}
              onBucket={(next) => navigate(`/data?${new URLSearchParams({ bucket: next })}`)}
              onPrefix={(next) => navigate(linkWith({ prefix: next }), { replace: true })}
              onGroup={(next) => navigate(linkWith({ group: next, key: '' }), { replace: true })}
            />
            {bucket !== undefined ? (
              <Panes bucket={bucket} scope={scope} view={{ selected, delimiter, linkWith, linkTo }} />
            ) : (
              <MissingBucket name={name} />
            )}
          </>
        )}
      </Loaded>
      {isCreating && bucket !== undefined && (
        <CreateDialog
          scope={scope}
          bucket={bucket}
          onCreated={(address) => navigate(linkTo(address))}
          onClose={() => setIsCreating(false)}
        />
      )}
    </Page>
  );
}

function DeletePrefix({ scope }: { readonly scope: Scope }): ReactElement {
  const { may } = usePermissions();
  const [confirming, setConfirming] = useState<Scope>();
  const [started, setStarted] = useState<LongRunning>();
  const guarded = guardedKey({ ...scope, key: scope.prefix });
  return (
    <>
      {scope.prefix.length > 0 &&
        may('read', scope.bucket, guarded) &&
        may('delete', scope.bucket, guarded) && (
          <Button variant="danger" icon={Trash2} onClick={() => setConfirming(scope)}>
            Delete by prefix
          </Button>
        )}
      {/* The confirmation closes if the page moves on to other keys. */}
      {confirming === scope && (
        <DeletePrefixDialog scope={scope} onStarted={setStarted} onClose={() => setConfirming(undefined)} />
      )}
      {started !== undefined && <DeletionProgress started={started} onClose={() => setStarted(undefined)} />}
    </>
  );
}

function MissingBucket({ name }: { readonly name: string }): ReactElement {
  if (usePermissions().prefixes('read', name).length === 0) {
    return <Denied requires={`the read permission on the bucket ${name}`} />;
  }
  return (
    <Empty icon={Database} title="Bucket not found">
      The cluster has no bucket named {name}. Choose another bucket.
    </Empty>
  );
}

interface PanesProps {
  readonly bucket: Bucket;
  readonly scope: Scope;
  readonly view: ListView;
}

function Panes({ bucket, scope, view }: PanesProps): ReactElement {
  const { selected } = view;
  const { may, prefixes } = usePermissions();
  const range = { ...scope, key: scope.prefix };
  const address = selected && { bucket: bucket.name, ...selected };
  return (
    <div className="data-panes">
      {may('read', bucket.name, guardedKey(range)) ? (
        <KeyList key={`${keyLink('data', range)} ${view.delimiter}`} scope={scope} view={view} />
      ) : (
        <div className="card">
          <Empty icon={Lock} title="Permission denied">
            In this bucket, you can list only the keys that have no group and start with one of these
            prefixes: <code>{listText(prefixes('read', bucket.name).map(keyText))}</code>
          </Empty>
        </div>
      )}
      {address === undefined && (
        <div className="card data-placeholder">
          <Empty icon={MousePointerClick} title="Select a key">
            Choose a key from the list to see its value.
          </Empty>
        </div>
      )}
      {address !== undefined &&
        (may('read', bucket.name, guardedKey(address)) ? (
          <KeyDetail key={keyLink('data', address)} address={address} bucket={bucket} />
        ) : (
          <div className="card">
            <Denied requires="the read permission on the selected key" />
          </div>
        ))}
    </div>
  );
}
