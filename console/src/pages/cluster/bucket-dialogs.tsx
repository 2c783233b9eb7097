import { type ReactElement, useState } from 'react';
import { cluster } from '../../api/clients.ts';
import { useBuckets, useRegions } from '../../api/queries.ts';
import { usePermissions } from '../../api/session.ts';
import type { Bucket } from '../../gen/kindred/v1/bucket_pb.ts';
import { ActionDialog } from '../../ui/dialog.tsx';
import { Field } from '../../ui/field.tsx';
import { Notice } from '../../ui/states.tsx';
import { changedSettings, newValues, problemOf, settingsFor, valuesOf } from './bucket-settings.ts';
import { change } from './change.ts';
import { PolicyChoice } from './policy-choice.tsx';

interface SettingsProps {
  /** Undefined creates a bucket. */
  readonly bucket: Bucket | undefined;
  onClose(): void;
}

export function SettingsDialog({ bucket, onClose }: SettingsProps): ReactElement {
  const isNew = bucket === undefined;
  const regions = useRegions();
  const template = useBuckets().data?.find(({ name }) => name === 'default');
  const before = isNew ? newValues(template) : valuesOf(bucket);
  const [name, setName] = useState(bucket?.name ?? '');
  const [values, setValues] = useState(before);
  const mayAdminister = usePermissions().may('administer', name);
  const settings = changedSettings(before, values, regions);
  const isLinearizable = values.conflict_policy === 'linearizable';
  const fields = settingsFor(values, regions).filter(({ name }) => name !== 'conflict_policy');
  const isDotName = isNew && (name === '.' || name === '..');
  const problem = problemOf(values);
  return (
    <ActionDialog
      title={isNew ? 'Create a bucket' : `Change bucket ${name}`}
      wide
      hasChanges={(isNew && name !== '') || Object.keys(settings).length > 0}
      action={isNew ? 'Create' : 'Save'}
      disabled={
        !mayAdminister || isDotName || problem !== undefined || (!isNew && Object.keys(settings).length === 0)
      }
      run={() =>
        change((options) => cluster[isNew ? 'createBucket' : 'updateBucket']({ name, settings }, options))
      }
      onClose={onClose}
    >
      {isNew && (
        <Field label="Name" hint="Use up to 64 lowercase letters, digits, underscores, periods and hyphens.">
          <input
            required
            pattern="[a-z0-9_.\-]{1,64}"
            autoComplete="off"
            value={name}
            onChange={({ target }) => setName(target.value)}
          />
        </Field>
      )}
      {isDotName && <Notice tone="warning">URLs can't contain this name. Add a letter or a digit.</Notice>}
      <PolicyChoice
        value={values.conflict_policy}
        isFixed={!isNew}
        onChange={(policy) => setValues({ ...values, conflict_policy: policy })}
      />
      <div className="columns cluster-fields">
        {fields.map(({ name, label, hint, placeholder, options, range }) => {
          const control = {
            value: values[name],
            disabled: !isNew && isLinearizable && name === 'replication',
            onChange: ({ target }: { target: { value: string } }) =>
              setValues({ ...values, [name]: target.value }),
          };
          return (
            <Field key={name} label={label} hint={hint}>
              {options === undefined ? (
                <input
                  type={range === undefined ? 'text' : 'number'}
                  min={range?.[0]}
                  max={range?.[1]}
                  placeholder={placeholder}
                  {...control}
                />
              ) : (
                <select {...control}>
                  {[...new Set([...options, before[name]])].map((option) => (
                    <option key={option} value={option}>
                      {option || placeholder}
                    </option>
                  ))}
                </select>
              )}
            </Field>
          );
        })}
      </div>
      {problem !== undefined && <Notice tone="warning">{problem}</Notice>}
      {!mayAdminister && name !== '' && (
        <Notice tone="warning">You need the administer permission on {name}.</Notice>
      )}
      {!isNew && 'replication' in settings && (
        <Notice tone="warning">
          A new replication factor starts a change that copies keys to new replicas or deletes them from old
          ones.
        </Notice>
      )}
      {!isNew && 'copies' in settings && (
        <Notice tone="warning">
          New copies start a change that copies keys to new replicas or deletes them from old ones. A region
          that you omit keeps no keys of this bucket.
        </Notice>
      )}
      {'copies' in settings &&
        values.copies.includes(',') &&
        !isLinearizable &&
        [values.read_level, values.write_level].includes('quorum') && (
          <Notice tone="neutral">
            A quorum counts the replicas in all regions, so requests may wait for another region. To keep them
            local, choose local-quorum.
          </Notice>
        )}
    </ActionDialog>
  );
}

export function DeleteDialog({ name, onClose }: { readonly name: string; onClose(): void }): ReactElement {
  const [typed, setTyped] = useState('');
  return (
    <ActionDialog
      title={`Delete bucket ${name}?`}
      action="Delete the bucket"
      destructive
      disabled={typed !== name}
      run={() => change((options) => cluster.deleteBucket({ name }, options))}
      onClose={onClose}
    >
      <p>This permanently deletes the bucket and all its keys from every node. You can't undo it.</p>
      <Field label="To confirm, type the bucket's name">
        <input autoComplete="off" value={typed} onChange={({ target }) => setTyped(target.value)} />
      </Field>
    </ActionDialog>
  );
}
