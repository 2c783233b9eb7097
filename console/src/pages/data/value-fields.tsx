/** The form fields for a value, its content type and its metadata. */

import { Plus, X } from 'lucide-react';
import { type ReactElement, useState } from 'react';
import type { Bucket } from '../../gen/kindred/v1/bucket_pb.ts';
import type { Value } from '../../gen/kindred/v1/types_pb.ts';
import { sizeText } from '../../text/format.ts';
import { jsonProblem, prettyJson } from '../../text/values.ts';
import { Button, IconButton, Segments } from '../../ui/button.tsx';
import { Field } from '../../ui/field.tsx';
import { Notice } from '../../ui/states.tsx';
import {
  type Draft,
  type DraftFormat,
  dataOf,
  draftAs,
  draftOf,
  hexBytesMax,
  type OpaqueDraft,
} from './draft.ts';
import { UploadButton } from './upload-button.tsx';

type Content = Pick<Value, 'data' | 'contentType' | 'metadata'>;
type Entry = readonly [name: string, value: string];

export interface ValueForm {
  readonly draft: Draft | OpaqueDraft;
  readonly contentType: string;
  /** Whether the content type follows from the choice of the JSON editor. */
  readonly isTypeImplied?: boolean;
  readonly metadata: readonly Entry[];
}

export function formOf(
  value: Content = { data: new Uint8Array(), contentType: '', metadata: {} },
): ValueForm {
  const { data, contentType, metadata } = value;
  return { draft: draftOf(data, contentType), contentType, metadata: Object.entries(metadata) };
}

/** Returns the value to store, or a sentence that says what is wrong with the form. */
export function contentOf({ draft, contentType, metadata }: ValueForm, bucket: Bucket): Content | string {
  const data = dataOf(draft);
  if (data === undefined) return 'Enter pairs of hexadecimal digits, such as 68 69.';
  const problem = draft.format === 'JSON' ? jsonProblem(draft.text) : undefined;
  if (problem !== undefined) return `This is not valid JSON: ${problem}`;
  if (data.length > bucket.maxValueBytes) return `A value can be at most ${sizeText(bucket.maxValueBytes)}.`;
  const entries = metadata.filter(([name, value]) => name !== '' || value !== '');
  if (new Map(entries).size < entries.length) return 'Each metadata name can appear only once.';
  return { data, contentType, metadata: Object.fromEntries(entries) };
}

function withDraft(form: ValueForm, draft: Draft): ValueForm {
  const followsFormat = draft.format !== form.draft.format && (form.contentType === '' || form.isTypeImplied);
  if (!followsFormat) return { ...form, draft };
  const isTypeImplied = draft.format === 'JSON';
  return { ...form, draft, isTypeImplied, contentType: isTypeImplied ? 'application/json' : '' };
}

interface ValueFieldsProps {
  readonly form: ValueForm;
  readonly content: Content | string;
  readonly bytesMax: bigint;
  onChange(form: ValueForm): void;
}

export function ValueFields({ form, content, bytesMax, onChange }: ValueFieldsProps): ReactElement {
  const { draft } = form;
  return (
    <>
      {draft.format === 'Opaque' ? (
        <Notice tone={typeof content === 'string' ? 'danger' : 'neutral'}>
          {typeof content === 'string'
            ? content
            : `This value (${sizeText(draft.data.length)}) is too large to edit as hex, so it is saved as it is. To replace it, upload a file.`}
        </Notice>
      ) : (
        <DraftEditor draft={draft} content={content} onChange={(next) => onChange(withDraft(form, next))} />
      )}
      <UploadButton
        bytesMax={bytesMax}
        onRead={(data, type) =>
          onChange({ ...form, draft: draftOf(data, type), contentType: type, isTypeImplied: false })
        }
      />
      <Field label="Content type">
        <input
          placeholder="Optional, such as application/json"
          value={form.contentType}
          onChange={(event) => onChange({ ...form, contentType: event.target.value, isTypeImplied: false })}
        />
      </Field>
      <MetadataFields entries={form.metadata} onChange={(metadata) => onChange({ ...form, metadata })} />
    </>
  );
}

interface DraftEditorProps {
  readonly draft: Draft;
  readonly content: Content | string;
  onChange(draft: Draft): void;
}

function DraftEditor({ draft, content, onChange }: DraftEditorProps): ReactElement {
  const [refused, setRefused] = useState<Draft>();
  const setText = (text: string): void => onChange({ ...draft, text });
  function setFormat(format: DraftFormat): void {
    const data = dataOf(draft);
    const converted = data && draftAs(format, data);
    if (converted === undefined) setRefused(draft);
    else onChange(converted);
  }
  const problem = typeof content === 'string' ? content : undefined;
  const limit =
    draft.format === 'Hex'
      ? 'Binary data and mixed line breaks can be edited only as hex.'
      : `Only values of up to ${sizeText(hexBytesMax)} can be edited as hex.`;
  const note = refused === draft ? limit : undefined;
  return (
    <div className="data-editor">
      <Field
        label="Value"
        hint={
          typeof content === 'string' ? (
            <span className="data-problem">{problem}</span>
          ) : (
            (note ?? sizeText(content.data.length))
          )
        }
      >
        <textarea
          className="mono"
          rows={8}
          spellCheck={false}
          aria-invalid={problem !== undefined}
          value={draft.text}
          onChange={(event) => setText(event.target.value)}
        />
      </Field>
      <div className="row">
        {draft.format === 'JSON' && problem === undefined && (
          <Button small variant="quiet" onClick={() => setText(prettyJson(draft.text))}>
            Indent
          </Button>
        )}
        <Segments
          label="Edit as"
          options={['Text', 'JSON', 'Hex']}
          value={draft.format}
          onChange={setFormat}
        />
      </div>
    </div>
  );
}

interface MetadataFieldsProps {
  readonly entries: readonly Entry[];
  onChange(entries: readonly Entry[]): void;
}

function MetadataFields({ entries, onChange }: MetadataFieldsProps): ReactElement {
  return (
    <div className="field">
      {entries.length > 0 && <span className="data-label">Metadata</span>}
      {entries.map(([name, value], index) => (
        // biome-ignore lint/suspicious/noArrayIndexKey: a name changes while the user types it
        <div key={index} className="data-metadata">
          <input
            aria-label={`Metadata name ${index + 1}`}
            placeholder="Name"
            value={name}
            onChange={(event) => onChange(entries.with(index, [event.target.value, value]))}
          />
          <input
            aria-label={`Metadata value ${index + 1}`}
            placeholder="Value"
            value={value}
            onChange={(event) => onChange(entries.with(index, [name, event.target.value]))}
          />
          <IconButton
            icon={X}
            label={`Remove metadata ${index + 1}`}
            onClick={() => onChange(entries.toSpliced(index, 1))}
          />
        </div>
      ))}
      <div>
        <Button small variant="quiet" icon={Plus} onClick={() => onChange([...entries, ['', '']])}>
          Add metadata
        </Button>
      </div>
    </div>
  );
}
