import { timestampDate } from '@bufbuild/protobuf/wkt';
import { Clock, History, KeyRound, Pencil, SearchX, Terminal, Trash2 } from 'lucide-react';
import { type ReactElement, useEffect, useRef, useState } from 'react';
import { Link } from 'wouter';
import { guardedKey } from '../../api/keys.ts';
import { usePermissions } from '../../api/session.ts';
import type { Bucket } from '../../gen/kindred/v1/bucket_pb.ts';
import type { GetResponse } from '../../gen/kindred/v1/kv_pb.ts';
import { keyLink, type LinkedKey } from '../../shell/links.ts';
import { keyText } from '../../text/bytes.ts';
import { Button } from '../../ui/button.tsx';
import { Empty, Loaded, Notice } from '../../ui/states.tsx';
import { ValueView } from '../../ui/value-view.tsx';
import { CopyDialog } from './copy-dialog.tsx';
import { CrdtEditor } from './crdt-editor.tsx';
import { TimeLeft } from './expiry.tsx';
import { DeleteDialog, EditDialog, TtlDialog, versionsOf } from './key-dialogs.tsx';
import { useKey } from './key-query.ts';
import type { Target } from './writes.ts';

interface KeyDetailProps {
  readonly address: LinkedKey;
  readonly bucket: Bucket;
}

type DialogName = 'edit' | 'ttl' | 'delete' | 'copy';

export function KeyDetail({ address, bucket }: KeyDetailProps): ReactElement {
  const query = useKey(address);
  const { may } = usePermissions();
  const [dialog, setDialog] = useState<{ readonly name: DialogName; readonly target: Target }>();
  /** The outcome of the last write. It describes only the versions that the key had afterward. */
  const [result, setResult] = useState<{ readonly text: string; readonly versions: string }>();
  const element = useRef<HTMLElement>(null);
  useEffect(() => {
    // On a narrow screen, this pane is below the list.
    if (matchMedia('(width < 1000px)').matches) element.current?.scrollIntoView({ block: 'nearest' });
  }, []);
  const onWritten = (text?: string): void => {
    void query.refetch().then(({ data }) => {
      setResult(text === undefined || data === undefined ? undefined : { text, versions: versionsOf(data) });
    });
  };
  const events = { onWritten, onClose: () => setDialog(undefined) };
  return (
    <section ref={element} className="card stack data-detail" aria-label="Selected key">
      <div className="card-header">
        <h2 className="mono" data-long={address.key.length > 80}>
          {keyText(address.key)}
        </h2>
        {may('inspect', bucket.name, guardedKey(address)) && (
          <Link className="button small" href={keyLink('key', address)}>
            <KeyRound aria-hidden size={14} />
            Inspect replicas
          </Link>
        )}
      </div>
      <Loaded query={query}>
        {(seen) => {
          const target = { address, bucket, seen };
          const open = (name: DialogName): void => {
            setResult(undefined);
            setDialog({ name, target });
          };
          return (
            <>
              <Actions target={target} onOpen={open} />
              {result?.versions === versionsOf(seen) && <Notice tone="neutral">{result.text}</Notice>}
              <Versions target={target} onWritten={onWritten} />
              <Facts state={seen} />
            </>
          );
        }}
      </Loaded>
      {dialog?.name === 'edit' && (
        <EditDialog target={dialog.target} current={query.data ?? dialog.target.seen} {...events} />
      )}
      {dialog?.name === 'ttl' && <TtlDialog target={dialog.target} {...events} />}
      {dialog?.name === 'delete' && <DeleteDialog target={dialog.target} {...events} />}
      {dialog?.name === 'copy' && <CopyDialog target={dialog.target} onClose={events.onClose} />}
    </section>
  );
}

function Actions({
  target,
  onOpen,
}: {
  readonly target: Target;
  onOpen(name: DialogName): void;
}): ReactElement {
  const { may } = usePermissions();
  const { address, bucket, seen } = target;
  const hasValue = seen.versions.length > 0;
  const mayChange = seen.versions.length === 1 && may('write', address.bucket, guardedKey(address));
  return (
    <div className="row">
      {mayChange && seen.versions[0]?.body.case === 'value' && (
        <Button small icon={Pencil} onClick={() => onOpen('edit')}>
          Edit
        </Button>
      )}
      {mayChange && (
        <Button small icon={Clock} onClick={() => onOpen('ttl')}>
          Set TTL
        </Button>
      )}
      <Button small icon={Terminal} onClick={() => onOpen('copy')}>
        Copy as
      </Button>
      {bucket.history !== undefined && (
        <Link className="button small" href={keyLink('key', address)}>
          <History aria-hidden size={14} />
          History
        </Link>
      )}
      {(hasValue || bucket.history !== undefined) && may('delete', address.bucket, guardedKey(address)) && (
        <Button small variant="danger" icon={Trash2} onClick={() => onOpen('delete')}>
          {hasValue ? 'Delete' : 'Purge'}
        </Button>
      )}
    </div>
  );
}

const maxShownSiblings = 5;

function Versions({ target, onWritten }: { readonly target: Target; onWritten(): void }): ReactElement {
  const { may } = usePermissions();
  const { address, seen } = target;
  const [first] = seen.versions;
  if (first === undefined) {
    return (
      <Empty icon={SearchX} title="This key has no value">
        It was never written, was deleted, or has expired.
      </Empty>
    );
  }
  if (seen.versions.length === 1) {
    const isEditable = may('write', address.bucket, guardedKey(address));
    if (first.body.case !== 'merged' || !isEditable)
      return <ValueView version={first} fileKey={address.key} />;
    return <CrdtEditor target={target} value={first.body.value} onWritten={onWritten} />;
  }
  return (
    <>
      <Notice tone="warning">
        Concurrent writes left this key with {seen.versions.length} siblings.{' '}
        <Link href={keyLink('conflicts', address)}>Compare them on the Conflicts page.</Link>
      </Notice>
      {seen.versions.slice(0, maxShownSiblings).map((version, index) => (
        // biome-ignore lint/suspicious/noArrayIndexKey: the siblings are labeled by their position
        <div key={index} className="field">
          <h3>
            Sibling {index + 1} of {seen.versions.length}
          </h3>
          <ValueView version={version} fileKey={address.key} />
        </div>
      ))}
    </>
  );
}

function Facts({ state }: { readonly state: GetResponse }): ReactElement | undefined {
  const [version, ...siblings] = state.versions;
  if (version === undefined || siblings.length > 0) return undefined;
  const { writtenAt, expireTime } = version;
  const facts = {
    Written:
      writtenAt && timestampDate(writtenAt).toLocaleString([], { dateStyle: 'medium', timeStyle: 'medium' }),
    TTL: expireTime === undefined ? 'Never expires' : <TimeLeft until={expireTime} />,
    Revision: state.revision?.toString(),
  };
  return (
    <dl className="data-facts">
      {Object.entries(facts).map(
        ([name, fact]) =>
          fact !== undefined && (
            <div key={name}>
              <dt>{name}</dt>
              <dd>{fact}</dd>
            </div>
          ),
      )}
    </dl>
  );
}
