/** Shows who wrote a key and when, compares two of the writes, and reverts to one. */

import { useQuery } from '@tanstack/react-query';
import { Undo2 } from 'lucide-react';
import { type ReactElement, useMemo, useState } from 'react';
import { histories } from '../../api/clients.ts';
import { guardedKey, keyMessage } from '../../api/keys.ts';
import { timeoutMs } from '../../api/queries.ts';
import { usePermissions } from '../../api/session.ts';
import {
  type GetHistoryResponse,
  GetHistoryResponse_Cut,
  type HistoryEntry,
} from '../../gen/kindred/v1/history_pb.ts';
import { keyLink, type LinkedKey } from '../../shell/links.ts';
import { previewOf, timeText } from '../../text/versions.ts';
import { Badge } from '../../ui/badge.tsx';
import { Button } from '../../ui/button.tsx';
import { Card, ScrollArea } from '../../ui/page.tsx';
import { Loaded, Notice } from '../../ui/states.tsx';
import { ValueView } from '../../ui/value-view.tsx';
import { diffOf } from './entry-diff.ts';
import { type Revert, RevertDialog } from './revert-dialog.tsx';

const cuts: Readonly<Record<GetHistoryResponse_Cut, string>> = {
  [GetHistoryResponse_Cut.UNSPECIFIED]: '',
  [GetHistoryResponse_Cut.COUNT]: 'The bucket keeps no more writes of one key.',
  [GetHistoryResponse_Cut.AGE]:
    'Earlier writes have aged out, or were made while the bucket kept no history.',
  [GetHistoryResponse_Cut.BYTES]: 'Earlier writes did not fit into the limit of about 1 MiB.',
  [GetHistoryResponse_Cut.PURGE]: 'Earlier writes were purged.',
};

/** Requires a bucket with a history, and the `read` permission on the key. */
export function HistoryCard({ target }: { readonly target: LinkedKey }): ReactElement {
  const query = useQuery({
    queryKey: ['history', keyLink('key', target)],
    queryFn: ({ signal }) => histories.getHistory({ key: keyMessage(target) }, { signal, timeoutMs }),
    refetchInterval: 3000,
    gcTime: 0,
  });
  const [revert, setRevert] = useState<Revert>();
  /** The outcome of the last revert. It describes only the entry that was the latest afterward. */
  const [result, setResult] = useState<{ readonly text: string; readonly version: string | undefined }>();
  const mayRevert = usePermissions().may('write', target.bucket, guardedKey(target));
  return (
    <Card
      title="History"
      description="The writes of this key, newest first. Choose two to see the difference."
    >
      <Loaded query={query}>
        {(history) => (
          <>
            {result !== undefined && result.version === history.entries[0]?.version && (
              <Notice tone="neutral">{result.text}</Notice>
            )}
            <Entries
              history={history}
              onRevert={mayRevert ? (entry) => setRevert({ entry, context: history.context }) : undefined}
            />
            {history.cut !== GetHistoryResponse_Cut.UNSPECIFIED && (
              <p className="muted key-small">
                The history reaches back to {timeText(history.reaches)}. {cuts[history.cut]}
              </p>
            )}
          </>
        )}
      </Loaded>
      {revert !== undefined && (
        <RevertDialog
          target={target}
          revert={revert}
          onWritten={(text) =>
            void query.refetch().then(({ data }) => setResult({ text, version: data?.entries[0]?.version }))
          }
          onClose={() => setRevert(undefined)}
        />
      )}
    </Card>
  );
}

interface EntriesProps {
  readonly history: GetHistoryResponse;
  readonly onRevert: ((entry: HistoryEntry) => void) | undefined;
}

function Entries({ history: { entries }, onRevert }: EntriesProps): ReactElement {
  const [chosen, setChosen] = useState<{ readonly from?: string; readonly to?: string }>({});
  const to = entries.find(({ version }) => version === chosen.to) ?? entries[0];
  if (to === undefined)
    return <p className="muted">The history has no writes of this key. CRDT updates aren't recorded.</p>;
  const from = entries.find(({ version }) => version === chosen.from) ?? entries[entries.indexOf(to) + 1];
  const hasSiblings = entries.filter(({ current }) => current).length > 1;
  const choice = (side: 'from' | 'to', entry: HistoryEntry): ReactElement => (
    <td>
      <input
        type="radio"
        name={side}
        aria-label={`Compare ${side} version ${entry.version}`}
        checked={entry === { from, to }[side]}
        onChange={() => setChosen({ ...chosen, [side]: entry.version })}
      />
    </td>
  );
  return (
    <>
      <ScrollArea label="Table of writes">
        <table className="key-history">
          <thead>
            <tr>
              <th>From</th>
              <th>To</th>
              <th>Time</th>
              <th>Author</th>
              <th>Value</th>
              <th>
                <span className="visually-hidden">Actions</span>
              </th>
            </tr>
          </thead>
          <tbody>
            {entries.map((entry) => (
              <tr key={entry.version}>
                {choice('from', entry)}
                {choice('to', entry)}
                <td title={`Version ${entry.version}`}>{timeText(entry.writtenAt)}</td>
                <td>{entry.author || <span className="muted">Anonymous</span>}</td>
                <td className="key-history-value">
                  {entry.body.case === 'deleted' ? (
                    <span className="muted">Deleted</span>
                  ) : (
                    <code>{previewOf(entry)}</code>
                  )}
                </td>
                <td>
                  {entry.current && <Badge tone="accent">{hasSiblings ? 'Sibling' : 'Current'}</Badge>}
                  {!entry.current && onRevert !== undefined && (
                    <Button small icon={Undo2} onClick={() => onRevert(entry)}>
                      Revert to this
                    </Button>
                  )}
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      </ScrollArea>
      {from === undefined || from === to ? <ValueView version={to} /> : <Difference from={from} to={to} />}
    </>
  );
}

const shownLinesMax = 1000;

function Difference({ from, to }: { readonly from: HistoryEntry; readonly to: HistoryEntry }): ReactElement {
  // biome-ignore lint/correctness/useExhaustiveDependencies: a version identifies its value, and each poll returns new objects
  const lines = useMemo(() => diffOf(from, to), [from.version, to.version]);
  if (typeof lines === 'string') {
    return (
      <>
        <Notice tone="neutral">{lines}</Notice>
        <div className="columns">
          <ValueView version={from} />
          <ValueView version={to} />
        </div>
      </>
    );
  }
  return (
    <ScrollArea label="Difference">
      <pre className="key-diff">
        {lines.slice(0, shownLinesMax).map((line, index) => (
          // biome-ignore lint/suspicious/noArrayIndexKey: the lines have no identity other than their position
          <div key={index} data-change={line[0]}>
            {line}
          </div>
        ))}
        {lines.length > shownLinesMax && 'Only the first differences are shown.'}
      </pre>
    </ScrollArea>
  );
}
