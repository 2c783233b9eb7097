/** The siblings from one read, and the ways to resolve them. */

import { type ReactElement, useMemo, useState } from 'react';
import { Attempts } from '../../api/attempts.ts';
import { guardedKey } from '../../api/keys.ts';
import { usePermissions } from '../../api/session.ts';
import type { GetResponse } from '../../gen/kindred/v1/kv_pb.ts';
import type { LinkedKey } from '../../shell/links.ts';
import { timeText } from '../../text/versions.ts';
import { Badge } from '../../ui/badge.tsx';
import { Button } from '../../ui/button.tsx';
import { Notice } from '../../ui/states.tsx';
import { ValueView } from '../../ui/value-view.tsx';
import { DifferencesCard } from './differences-card.tsx';
import { MergeEditor } from './merge-editor.tsx';
import { largestOf, siblingsOf, valuesOf } from './merges.ts';
import { type Resolution, ResolveDialog } from './resolve-dialog.tsx';

interface SiblingsProps {
  readonly target: LinkedKey;
  readonly read: GetResponse;
  onWritten(context: Uint8Array): void;
}

export function Siblings({ target, read, onWritten }: SiblingsProps): ReactElement {
  const siblings = useMemo(() => siblingsOf(read.versions), [read]);
  const [resolution, setResolution] = useState<Resolution>();
  const [attempts] = useState(() => new Attempts());
  const { may } = usePermissions();
  const hasCrdt = read.versions.some(({ body }) => body.case === 'merged');
  const mayWrite = may('write', target.bucket, guardedKey(target));
  const mayDelete = may('delete', target.bucket, guardedKey(target));
  const values = valuesOf(siblings);
  const hasSizes = new Set(values.map(({ value }) => value?.data.length)).size > 1;
  const [latest, largest] = [values.length > 1 && values.at(-1), hasSizes && largestOf(siblings)];
  return (
    <>
      {hasCrdt && (
        <Notice tone="warning">
          <div className="stack">
            A put and a CRDT update were concurrent, and they can't be merged. Delete the key, and then write
            the correct value.
            {mayDelete && (
              <div>
                <Button small variant="danger" onClick={() => setResolution({ value: undefined })}>
                  Delete the key
                </Button>
              </div>
            )}
          </div>
        </Notice>
      )}
      {!mayWrite && (
        <Notice tone="neutral">To store a value, you need the write permission on this key.</Notice>
      )}
      <div className="columns conflicts-siblings">
        {siblings.map((sibling) => {
          const { number, version, value } = sibling;
          return (
            <section key={number} className="card" aria-label={`Sibling ${number}`}>
              <div>
                <div className="row">
                  <h3>Sibling {number}</h3>
                  {sibling === latest && <Badge tone="accent">Latest</Badge>}
                  {sibling === largest && <Badge>Largest</Badge>}
                </div>
                <small className="muted">
                  Written {timeText(version.writtenAt)}
                  {version.expireTime !== undefined && <div>Expiry {timeText(version.expireTime)}</div>}
                </small>
              </div>
              <ValueView version={version} fileKey={target.key} />
              {!hasCrdt && (value === undefined ? mayDelete : mayWrite) && (
                <Button onClick={() => setResolution({ value, kept: sibling })}>
                  {value === undefined ? 'Keep the deletion' : `Keep sibling ${number}`}
                </Button>
              )}
            </section>
          );
        })}
      </div>
      {!hasCrdt && <DifferencesCard siblings={siblings} />}
      {!hasCrdt && mayWrite && (
        <MergeEditor siblings={siblings} onMerge={(value) => setResolution({ value })} />
      )}
      {resolution !== undefined && (
        <ResolveDialog
          target={target}
          siblings={siblings}
          context={read.context}
          resolution={resolution}
          attempts={attempts}
          onWritten={onWritten}
          onClose={() => setResolution(undefined)}
        />
      )}
    </>
  );
}
