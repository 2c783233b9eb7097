/** Shows a CRDT with the controls that change it. */

import { useMutation } from '@tanstack/react-query';
import { Minus, Pencil, Plus, Trash2 } from 'lucide-react';
import { type ReactElement, useState } from 'react';
import { Attempts } from '../../api/attempts.ts';
import type { MergedValue } from '../../gen/kindred/v1/types_pb.ts';
import { keyText, pathText } from '../../text/bytes.ts';
import { Button, IconButton } from '../../ui/button.tsx';
import { type CrdtControls, CrdtTree, type CrdtType, crdtTypeNames } from '../../ui/crdt-tree.tsx';
import { Field } from '../../ui/field.tsx';
import { WriteFailure } from '../../ui/states.tsx';
import { type ChangeDraft, type ChangeInit, changeOf } from './crdt-change.ts';
import { type DialogEvents, WriteDialog } from './write-dialog.tsx';
import { type Target, updateCrdt } from './writes.ts';

export const newChange: ChangeDraft = { path: [], field: '', type: 'count', text: '1' };

const inputLabels: Readonly<Record<CrdtType, string>> = {
  count: 'Amount to add',
  countUp: 'Amount to add',
  atLeast: 'Number',
  atMost: 'Number',
  flag: 'State',
  assign: 'New value',
  set: 'Member to add',
  onceSet: 'Member to add',
};

type Opened =
  | { readonly target: Target; readonly draft: ChangeDraft; readonly isNew: boolean }
  | { readonly target: Target; readonly removal: ChangeInit; readonly name: string };

interface CrdtEditorProps {
  readonly target: Target;
  readonly value: MergedValue;
  onWritten(result?: string): void;
}

export function CrdtEditor({ target, value, onWritten }: CrdtEditorProps): ReactElement {
  const [opened, setOpened] = useState<Opened>();
  // A mutation reports only its latest call, but an earlier click can fail after a later one has succeeded.
  const [failure, setFailure] = useState<Error>();
  const quick = useMutation({
    mutationFn: (change: ChangeInit) => new Attempts().run([], () => updateCrdt(target, change)),
    onMutate: () => setFailure(undefined),
    onError: (error) => setFailure(error),
    onSuccess: () => onWritten(),
  });
  const events = { onWritten: () => onWritten(), onClose: () => setOpened(undefined) };
  const controls: CrdtControls = {
    forValue: (path, type, at) => (
      <ValueControls
        draft={draftFor(path, type, at)}
        onApply={(draft) => quick.mutate(changeOf(draft) as ChangeInit)}
        onOpen={(draft) => setOpened({ target, draft, isNew: false })}
      />
    ),
    forField(path) {
      const name = `the field ${pathText(path)}`;
      const removal: ChangeInit = { path: [...path], change: { case: 'remove', value: true } };
      return (
        <span className="data-controls">
          <IconButton
            icon={Trash2}
            label={`Remove ${name}`}
            onClick={() => setOpened({ target, removal, name })}
          />
        </span>
      );
    },
    removeMember(path, type, member) {
      const removal: ChangeInit = { path: [...path], change: { case: type, value: { remove: [member] } } };
      const warning = type === 'onceSet' ? ', which can never be added again' : '';
      setOpened({ target, removal, name: `the member ${keyText(member)}${warning}` });
    },
  };
  return (
    <>
      <CrdtTree value={value} controls={controls} />
      {failure !== undefined && <WriteFailure error={failure} />}
      <div>
        <Button small icon={Plus} onClick={() => setOpened({ target, draft: newChange, isNew: true })}>
          Add a field
        </Button>
      </div>
      {opened !== undefined && 'draft' in opened && <ChangeDialog {...opened} {...events} />}
      {opened !== undefined && 'removal' in opened && (
        <WriteDialog
          title="Remove from the CRDT?"
          action="Remove"
          destructive
          inputs={[]}
          prepare={() => updateCrdt(opened.target, opened.removal)}
          {...events}
        >
          <p>This removes {opened.name}.</p>
        </WriteDialog>
      )}
    </>
  );
}

function draftFor(path: readonly string[], type: CrdtType, { flag, assign }: MergedValue): ChangeDraft {
  const draft = { path, field: '', type, text: '' };
  if (type === 'flag') return { ...draft, text: String(!flag) };
  if (type !== 'assign' || assign === undefined) return draft;
  const { data, contentType, metadata } = assign;
  return { ...draft, text: keyText(data), register: { contentType, metadata } };
}

interface ValueControlsProps {
  readonly draft: ChangeDraft;
  onApply(draft: ChangeDraft): void;
  onOpen(draft: ChangeDraft): void;
}

function ValueControls({ draft, onApply, onOpen }: ValueControlsProps): ReactElement {
  const { type, path, text } = draft;
  const name = path.length === 0 ? `the ${crdtTypeNames[type].toLowerCase()}` : pathText(path);
  if (type === 'flag') {
    const action = text === 'true' ? 'Enable' : 'Disable';
    return (
      <Button small variant="quiet" aria-label={`${action} ${name}`} onClick={() => onApply(draft)}>
        {action}
      </Button>
    );
  }
  const isSet = type === 'set' || type === 'onceSet';
  return (
    <span className="data-controls">
      {type === 'count' && (
        <IconButton
          icon={Minus}
          label={`Decrement ${name}`}
          onClick={() => onApply({ ...draft, text: '-1' })}
        />
      )}
      {(type === 'count' || type === 'countUp') && (
        <IconButton
          icon={Plus}
          label={`Increment ${name}`}
          onClick={() => onApply({ ...draft, text: '1' })}
        />
      )}
      <IconButton
        icon={isSet ? Plus : Pencil}
        label={isSet ? `Add a member to ${name}` : `Change ${name}`}
        onClick={() => onOpen(draft)}
      />
    </span>
  );
}

interface ChangeDialogProps extends DialogEvents {
  readonly target: Target;
  readonly draft: ChangeDraft;
  readonly isNew: boolean;
}

function ChangeDialog({ target, draft: initial, isNew, ...events }: ChangeDialogProps): ReactElement {
  const [draft, setDraft] = useState(initial);
  const change = isNew && draft.field === '' ? undefined : changeOf(draft);
  const name =
    draft.path.length === 0 ? `the ${crdtTypeNames[draft.type].toLowerCase()}` : pathText(draft.path);
  return (
    <WriteDialog
      title={isNew ? 'Add a field' : `Change ${name}`}
      action="Apply"
      inputs={[draft]}
      prepare={change && (() => updateCrdt(target, change))}
      {...events}
    >
      <ChangeFields draft={draft} isNew={isNew} onChange={setDraft} />
    </WriteDialog>
  );
}

interface ChangeFieldsProps {
  readonly draft: ChangeDraft;
  /** Whether the user also chooses the field and its type. */
  readonly isNew: boolean;
  onChange(draft: ChangeDraft): void;
}

export function ChangeFields({ draft, isNew, onChange }: ChangeFieldsProps): ReactElement {
  const setText = (event: { target: { value: string } }): void =>
    onChange({ ...draft, text: event.target.value });
  const isInvalid = draft.text !== '' && changeOf(draft) === undefined;
  const problem = `Enter a 64-bit integer${draft.type === 'countUp' ? ' that is not negative' : ''}.`;
  return (
    <>
      {isNew && (
        <Field label="Type">
          <select
            value={draft.type}
            onChange={(event) => onChange({ ...draft, type: event.target.value as CrdtType, text: '' })}
          >
            {Object.entries(crdtTypeNames).map(([type, name]) => (
              <option key={type} value={type}>
                {name}
              </option>
            ))}
          </select>
        </Field>
      )}
      {isNew && (
        <Field label="Field name" hint="A CRDT with named fields is a map.">
          <input
            value={draft.field}
            onChange={(event) => onChange({ ...draft, field: event.target.value })}
          />
        </Field>
      )}
      <Field
        label={inputLabels[draft.type]}
        hint={isInvalid ? <span className="data-problem">{problem}</span> : undefined}
      >
        {draft.type === 'flag' ? (
          <select value={draft.text || 'true'} onChange={setText}>
            <option>true</option>
            <option>false</option>
          </select>
        ) : (
          <input className="mono" aria-invalid={isInvalid} value={draft.text} onChange={setText} />
        )}
      </Field>
    </>
  );
}
