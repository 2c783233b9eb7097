import { type ReactElement, useMemo, useState } from 'react';
import type { Write } from '../../api/attempts.ts';
import { guardedKey } from '../../api/keys.ts';
import { usePermissions } from '../../api/session.ts';
import type { Bucket } from '../../gen/kindred/v1/bucket_pb.ts';
import { releaseDrafts } from '../../shell/drafts.ts';
import type { LinkedKey } from '../../shell/links.ts';
import { keyOfText, keyText } from '../../text/bytes.ts';
import { durationText } from '../../text/format.ts';
import { isValidTtl, ttlMsOf } from '../../text/ttl.ts';
import { Segments } from '../../ui/button.tsx';
import { Field } from '../../ui/field.tsx';
import { type ChangeDraft, changeOf } from './crdt-change.ts';
import { ChangeFields, newChange } from './crdt-editor.tsx';
import type { Scope } from './scope.ts';
import { contentOf, formOf, ValueFields } from './value-fields.tsx';
import { TtlField, WriteDialog } from './write-dialog.tsx';
import { absentTarget, createValue, type Target, updateCrdt } from './writes.ts';

interface CreateDialogProps {
  readonly scope: Scope;
  readonly bucket: Bucket;
  onCreated(address: LinkedKey): void;
  onClose(): void;
}

export function CreateDialog({ scope, bucket, onCreated, onClose }: CreateDialogProps): ReactElement {
  const { may } = usePermissions();
  const [name, setName] = useState(keyText(scope.prefix));
  const [kind, setKind] = useState<'Plain value' | 'CRDT'>('Plain value');
  const [form, setForm] = useState(() => formOf());
  const [changeDraft, setChangeDraft] = useState<ChangeDraft>(newChange);
  const [ttl, setTtl] = useState('');
  const content = useMemo(() => contentOf(form, bucket), [form, bucket]);
  const change = changeOf(changeDraft);
  const address = { bucket: bucket.name, group: scope.group, key: keyOfText(name) };
  const isPermitted =
    may('write', bucket.name, guardedKey(address)) && may('read', bucket.name, guardedKey(address));
  let write: ((target: Target) => Write) | undefined;
  if (kind === 'CRDT') write = change && ((target) => updateCrdt(target, change, ttlMsOf(ttl)));
  else if (typeof content !== 'string') write = (target) => createValue(target, content, ttlMsOf(ttl));
  const create = name !== '' && isPermitted && isValidTtl(ttl) ? write : undefined;
  const place = scope.group === undefined ? `the bucket ${bucket.name}` : `the group ${keyText(scope.group)}`;
  return (
    <WriteDialog
      title="New key"
      action="Create"
      wide
      inputs={[name, kind, form, changeDraft, ttl]}
      prepare={create && (async () => create(await absentTarget(address, bucket)))}
      onWritten={() => {
        releaseDrafts();
        onCreated(address);
      }}
      onClose={onClose}
    >
      <Field
        label="Key"
        hint={
          isPermitted || name === '' ? (
            `The key is created in ${place}. To enter a binary byte, write it as \\xff.`
          ) : (
            <span className="data-problem">You don't have permission to read and write this key.</span>
          )
        }
      >
        <input
          className="mono"
          spellCheck={false}
          value={name}
          onChange={(event) => setName(event.target.value)}
        />
      </Field>
      <div>
        <Segments<typeof kind>
          label="Kind"
          options={['Plain value', 'CRDT']}
          value={kind}
          onChange={setKind}
        />
      </div>
      {kind === 'CRDT' ? (
        <ChangeFields draft={changeDraft} isNew onChange={setChangeDraft} />
      ) : (
        <ValueFields form={form} content={content} bytesMax={bucket.maxValueBytes} onChange={setForm} />
      )}
      <TtlField
        value={ttl}
        placeholder={
          bucket.defaultTtl ? `The bucket's default, ${durationText(bucket.defaultTtl)}` : 'Never expires'
        }
        onChange={setTtl}
      />
    </WriteDialog>
  );
}
