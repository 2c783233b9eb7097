import { RefreshCw } from 'lucide-react';
import { type ReactElement, useEffect, useMemo, useState } from 'react';
import { useLocation } from 'wouter';
import { listText, plural } from '../../text/format.ts';
import { Badge, type Tone } from '../../ui/badge.tsx';
import { IconButton, Segments } from '../../ui/button.tsx';
import { Empty, ErrorState, Loading } from '../../ui/states.tsx';
import { type Level, rootId } from './key-listing.ts';
import { KeyRows, type ListView } from './key-rows.tsx';
import { treeLines } from './key-tree.ts';
import type { LiveState } from './live-updates.ts';
import { foldersOf } from './rows.ts';
import type { Scope } from './scope.ts';
import { useListing } from './use-listing.ts';

interface KeyListProps {
  readonly scope: Scope;
  readonly view: ListView;
}

const liveBadges: Readonly<Record<LiveState, readonly [Tone, string]>> = {
  connecting: ['neutral', 'Connecting'],
  live: ['success', 'Live'],
  reconnecting: ['warning', 'Reconnecting'],
  throttled: ['neutral', 'Updating every 5 s'],
  stopped: ['neutral', 'Not live'],
};

export function KeyList({ scope, view }: KeyListProps): ReactElement {
  const [, navigate] = useLocation();
  const { delimiter, selected } = view;
  const { keys, levels, live } = useListing(scope, delimiter);
  const [opened, setOpened] = useState<ReadonlyMap<string, boolean>>(new Map());
  useEffect(() => {
    if (selected === undefined) return;
    const enclosing = foldersOf(selected, { group: scope.group, key: scope.prefix }, delimiter);
    setOpened((last) => new Map([...last, ...enclosing.map((id) => [id, true] as const)]));
  }, [selected, scope, delimiter]);
  const lines = useMemo(() => treeLines(levels, opened, scope.group), [levels, opened, scope]);
  useEffect(() => {
    keys?.show(lines.flatMap((line) => (line.kind === 'row' && line.isOpen ? line.row : [])));
  }, [keys, lines]);
  const top = levels.get(rootId);
  const [tone, liveText] = liveBadges[live];
  return (
    <section className="card data-list" aria-label="Keys">
      <div className="data-list-header">
        <h2>{headingOf(top)}</h2>
        <Badge tone={tone}>{liveText}</Badge>
        <Segments
          label="Show the keys as"
          options={['Tree', 'List']}
          value={delimiter.length > 0 ? 'Tree' : 'List'}
          onChange={(name) =>
            navigate(view.linkWith({ view: name === 'List' ? 'list' : '' }), { replace: true })
          }
        />
        <IconButton icon={RefreshCw} label="Reload the keys" onClick={() => keys?.reload()} />
      </div>
      {top !== undefined && top.rows.length > 0 ? (
        <KeyRows
          lines={lines}
          view={view}
          onOpen={(id, isOpen) => setOpened(new Map(opened).set(id, isOpen))}
          onMore={(id) => keys?.loadMore(id)}
          onRetry={() => keys?.reload()}
        />
      ) : (
        <div className="data-rows">
          <NoRows scope={scope} level={top} retry={() => keys?.reload()} />
        </div>
      )}
      <p className="data-list-footer">
        The keys are listed in byte order.
        {scope.group === undefined &&
          (scope.prefix.length === 0 ? ' Key groups come last.' : ' A prefix skips key groups.')}
      </p>
    </section>
  );
}

function headingOf(level: Level | undefined): string {
  if (level === undefined || level.rows.length === 0) return 'Keys';
  const counts = Map.groupBy(level.rows, ({ isFolder }) => (isFolder ? 'folder' : 'key'));
  const text = listText([...counts].sort().map(([noun, rows]) => plural(rows.length, noun)));
  return level.isComplete ? text : `${text} loaded`;
}

interface NoRowsProps {
  readonly scope: Scope;
  readonly level: Level | undefined;
  retry(): unknown;
}

function NoRows({ scope, level, retry }: NoRowsProps): ReactElement {
  if (level?.error !== undefined) return <ErrorState error={level.error} retry={retry} />;
  if (!level?.isComplete) return <Loading />;
  const place = scope.group === undefined ? 'bucket' : 'group';
  const subject = scope.group === undefined ? 'outside of a group' : 'in this group';
  return (
    <Empty title="No keys found">
      {scope.prefix.length > 0 ? `No key ${subject} has this prefix.` : `This ${place} has no keys.`} New keys
      appear here as they are written.
    </Empty>
  );
}
