/** The dialogs that change an existing key. `target` is the key's state when the dialog opened, and live updates don't replace it. */

import { timestampMs } from '@bufbuild/protobuf/wkt';
import { type ReactElement, useMemo, useState } from 'react';
import { ConflictPolicy } from '../../gen/kindred/v1/bucket_pb.ts';
import type { GetResponse } from '../../gen/kindred/v1/kv_pb.ts';
import { keyText } from '../../text/bytes.ts';
import { isValidTtl, ttlMsOf, ttlText } from '../../text/ttl.ts';
import { Button } from '../../ui/button.tsx';
import { Notice } from '../../ui/states.tsx';
import { ValueView } from '../../ui/value-view.tsx';
import { contentOf, formOf, ValueFields } from './value-fields.tsx';
import { type DialogEvents, TtlField, WriteDialog } from './write-dialog.tsx';
import { deleteKey, replaceValue, setTtl, type Target } from './writes.ts';

interface KeyDialogProps extends DialogEvents {
  readonly target: Target;
}

const consequences: Readonly<Record<number, string>> = {
  [ConflictPolicy.SIBLINGS]: 'If you save, Kindred keeps both writes as siblings.',
  [ConflictPolicy.LAST_WRITE_WINS]: 'If you save, your value overwrites that change.',
  [ConflictPolicy.LINEARIZABLE]: 'Kindred will reject your value unless you choose to replace that change.',
};

/** Identifies the versions of a key. Its context can change without a write. */
export function versionsOf({ versions, revision }: GetResponse): string {
  const dots = versions.map(({ dot }) => `${dot?.replica}.${dot?.epoch}.${dot?.counter}`);
  return `${revision} ${dots}`;
}

export function EditDialog(props: KeyDialogProps & { readonly current: GetResponse }): ReactElement {
  const { target: opened, current, ...events } = props;
  const [target, setTarget] = useState(opened);
  const [form, setForm] = useState(() => {
    const body = opened.seen.versions[0]?.body;
    return formOf(body?.case === 'value' ? body.value : undefined);
  });
  const content = useMemo(() => contentOf(form, target.bucket), [form, target.bucket]);
  const [newer, ...siblings] = current.versions;
  return (
    <WriteDialog
      title="Edit the value"
      action="Save"
      wide
      inputs={[form, target]}
      prepare={typeof content === 'string' ? undefined : () => replaceValue(target, content)}
      {...events}
    >
      <code className="muted">{keyText(target.address.key)}</code>
      <ValueFields form={form} content={content} bytesMax={target.bucket.maxValueBytes} onChange={setForm} />
      {versionsOf(current) !== versionsOf(target.seen) && (
        <>
          <Notice tone="warning">
            {newer === undefined
              ? "This key was deleted or expired after you started editing. To create it again with the bucket's default TTL, replace that change."
              : `This key changed after you started editing. ${consequences[target.bucket.conflictPolicy]}`}
          </Notice>
          {siblings.length === 0 && (
            <>
              {newer !== undefined && <ValueView version={newer} />}
              <div>
                <Button small onClick={() => setTarget({ ...target, seen: current })}>
                  Replace this change when I save
                </Button>
              </div>
            </>
          )}
        </>
      )}
    </WriteDialog>
  );
}

function timeLeftText({ versions: [version] }: GetResponse): string {
  if (version?.expireTime === undefined) return '';
  return ttlText(1000 * Math.max(1, Math.round((timestampMs(version.expireTime) - Date.now()) / 1000)));
}

export function TtlDialog({ target, ...events }: KeyDialogProps): ReactElement {
  const [initial] = useState(() => timeLeftText(target.seen));
  const [ttl, setText] = useState(initial);
  return (
    <WriteDialog
      title="Set the TTL"
      action="Save"
      inputs={[ttl]}
      prepare={ttl !== initial && isValidTtl(ttl) ? () => setTtl(target, ttlMsOf(ttl)) : undefined}
      {...events}
    >
      <p>
        Kindred deletes <code>{keyText(target.address.key)}</code> when the TTL runs out. To keep the key
        permanently, clear the field.
      </p>
      <TtlField value={ttl} placeholder="Never expires" onChange={setText} />
    </WriteDialog>
  );
}

export function DeleteDialog({ target, ...events }: KeyDialogProps): ReactElement {
  const { address, bucket, seen } = target;
  const { length } = seen.versions;
  const hasHistory = bucket.history !== undefined;
  // The history doesn't record CRDTs.
  const isRecorded = hasHistory && seen.versions.every(({ body }) => body.case !== 'merged');
  // Only its history is left of a key without a value.
  const [purge, setPurge] = useState(length === 0);
  return (
    <WriteDialog
      title="Delete this key?"
      action={purge ? 'Delete and purge' : 'Delete'}
      destructive
      inputs={[purge]}
      prepare={() => deleteKey(target, purge)}
      {...events}
    >
      <p>
        This deletes <code>{keyText(address.key)}</code>
        {length > 1 && ` and its ${length} siblings`} from the bucket {bucket.name}.{' '}
        {isRecorded && !purge ? "You can restore it from the key's history." : "You can't undo this."}
      </p>
      {hasHistory && (
        <label className="row">
          <input
            type="checkbox"
            checked={purge}
            disabled={length === 0}
            onChange={(event) => setPurge(event.target.checked)}
          />
          Also purge the history, which erases all earlier values
        </label>
      )}
    </WriteDialog>
  );
}
