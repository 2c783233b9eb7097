/** Shows a stored value, always as text. */

import { Download } from 'lucide-react';
import { type ReactElement, type ReactNode, useMemo, useState } from 'react';
import { looksBinary } from '../../../src/core/merge/text-merge.ts';
import type { Value, Version } from '../gen/kindred/v1/types_pb.ts';
import { keyText, utf8Of } from '../text/bytes.ts';
import { sizeText } from '../text/format.ts';
import { hexDump, jsonProblem, prettyJson } from '../text/values.ts';
import { Button, Segments } from './button.tsx';
import { CrdtTree } from './crdt-tree.tsx';
import './value-view.css';

interface ValueViewProps {
  readonly version: Pick<Version, 'body'>;
  /** If set, the value can be downloaded as a file that is named after this key. */
  readonly fileKey?: Uint8Array | undefined;
}

export function ValueView({ version, fileKey }: ValueViewProps): ReactElement {
  const { body } = version;
  if (body.case === 'value') return <PlainValue value={body.value} fileKey={fileKey} />;
  if (body.case === 'merged') return <CrdtTree value={body.value} />;
  const text = body.case === 'deleted' ? 'This version is a deletion.' : 'The value is not included.';
  return <p className="value-placeholder">{text}</p>;
}

type Format = 'JSON' | 'Text' | 'Hex';

/** The number of characters that are shown at first. The hex view shows an eighth as many bytes. */
const firstLimit = 16_384;

function PlainValue({
  value,
  fileKey,
}: Pick<ValueViewProps, 'fileKey'> & { readonly value: Value }): ReactElement {
  const { data, contentType, metadata } = value;
  const { text, json } = useMemo(() => {
    const text = utf8Of(data);
    return { text, json: text === undefined || jsonProblem(text) ? undefined : prettyJson(text) };
  }, [data]);
  const [chosen, setChosen] = useState<Format>();
  const [limit, setLimit] = useState(firstLimit);
  const formats: Format[] = ['Hex'];
  if (text !== undefined) formats.unshift('Text');
  if (json !== undefined) formats.unshift('JSON');
  const preferred = text !== undefined && looksBinary(text) ? 'Hex' : (formats[0] as Format);
  const format = chosen !== undefined && formats.includes(chosen) ? chosen : preferred;
  const whole = (format === 'JSON' ? json : text) ?? '';
  const shown = format === 'Hex' ? hexDump(data.subarray(0, limit / 8)) : whole.slice(0, limit);
  const isTruncated = format === 'Hex' ? data.length > limit / 8 : whole.length > limit;
  return (
    <div className="value-view">
      <div className="row">
        <Segments<Format> label="View as" options={formats} value={format} onChange={setChosen} />
        <span className="muted">{[contentType, sizeText(data.length)].filter(Boolean).join(' · ')}</span>
        {fileKey !== undefined && (
          <Button small variant="quiet" icon={Download} onClick={() => download(data, keyText(fileKey))}>
            Download
          </Button>
        )}
      </div>
      {data.length === 0 ? (
        <p className="value-placeholder">The value is empty.</p>
      ) : (
        // biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must be able to focus the value to scroll it
        <pre tabIndex={0} data-format={format}>
          {format === 'JSON' && limit === firstLimit ? highlighted(shown) : shown}
        </pre>
      )}
      {isTruncated && (
        <div className="row">
          <span className="muted">Only the beginning of the value is shown.</span>
          <Button small onClick={() => setLimit(8 * limit)}>
            Show more
          </Button>
        </div>
      )}
      {Object.keys(metadata).length > 0 && (
        <dl className="value-metadata" aria-label="Metadata">
          {Object.entries(metadata).map(([name, entry]) => (
            <div key={name}>
              <dt>{name}</dt>
              <dd>{entry}</dd>
            </div>
          ))}
        </dl>
      )}
    </div>
  );
}

/** The browser replaces the characters that a file name can't have. */
function download(data: Uint8Array, name: string): void {
  const link = document.createElement('a');
  // With its stored content type, an HTML value could be rendered in the console's origin.
  link.href = URL.createObjectURL(new Blob([data.slice()], { type: 'application/octet-stream' }));
  link.download = name.slice(-120);
  link.click();
  // Some browsers read the URL only after the user has confirmed the download.
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

/** Colors the names in indented JSON, each of which starts a line. */
function highlighted(json: string): ReactNode[] {
  return json.split(/(^ *"[^"\\\n]*(?:\\.[^"\\\n]*)*"(?=:))/m).map((part, index) =>
    // biome-ignore lint/suspicious/noArrayIndexKey: the parts have no identity other than their position
    index % 2 === 1 ? <span key={index}>{part}</span> : part,
  );
}
