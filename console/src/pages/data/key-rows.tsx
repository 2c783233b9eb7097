/** The loaded keys as a tree or a flat list. Only the visible lines are rendered. */

import { useVirtualizer } from '@tanstack/react-virtual';
import { ChevronDown, ChevronRight, KeyRound, ListFilter } from 'lucide-react';
import { type KeyboardEvent, type ReactElement, useEffect, useMemo, useRef, useState } from 'react';
import { Link } from 'wouter';
import { keyOfText, keyText } from '../../text/bytes.ts';
import { countText } from '../../text/format.ts';
import { hexOf } from '../../text/values.ts';
import { Badge } from '../../ui/badge.tsx';
import { TimeLeft } from './expiry.tsx';
import type { Row } from './key-listing.ts';
import { type FolderLine, foldersOf, type KeyLine, keyLine, type TreeLine, treeLines } from './key-tree.ts';

export interface ListView {
  /** The selected key, as text. */
  readonly selected: string | undefined;
  readonly isTree: boolean;
  /** Returns the page's URL with some parameters changed. */
  linkWith(changes: Readonly<Record<string, string>>): string;
}

interface KeyRowsProps {
  readonly rows: readonly Row[];
  /** Whether the rows are all the keys in the range. */
  readonly isAll: boolean;
  readonly view: ListView;
}

const rowHeight = 36;
const indentedLevelsMax = 8;

export function KeyRows({ rows, isAll, view }: KeyRowsProps): ReactElement {
  const { selected, isTree } = view;
  const [opened, setOpened] = useState<ReadonlyMap<string, boolean>>(new Map());
  useEffect(() => {
    const key = keyOfText(selected ?? '');
    const enclosing = foldersOf({ id: hexOf(key), key }).map((id) => [id, true] as const);
    setOpened((last) => new Map([...last, ...enclosing]));
  }, [selected]);
  const lines = useMemo(
    () => (isTree ? treeLines(rows, opened) : rows.map((row) => keyLine(row))),
    [rows, opened, isTree],
  );
  const scroller = useRef<HTMLDivElement>(null);
  const virtualizer = useVirtualizer({
    count: lines.length,
    getScrollElement: () => scroller.current,
    estimateSize: () => rowHeight,
    overscan: 8,
  });
  return (
    <div ref={scroller} className="data-rows">
      <ul style={{ height: virtualizer.getTotalSize() }} onKeyDown={moveFocus}>
        {virtualizer.getVirtualItems().map(({ index, start }) => {
          const line = lines[index] as TreeLine;
          const left = 22 * Math.min(line.depth, indentedLevelsMax);
          return (
            <li key={line.id} style={{ top: start, left, height: rowHeight }}>
              {line.kind === 'key' ? (
                <KeyLink line={line} view={view} />
              ) : (
                <Folder
                  line={line}
                  isAll={isAll}
                  view={view}
                  setOpen={(isOpen) => setOpened(new Map(opened).set(line.id, isOpen))}
                />
              )}
            </li>
          );
        })}
      </ul>
    </div>
  );
}

function KeyLink({ line, view }: { readonly line: KeyLine; readonly view: ListView }): ReactElement {
  const { row, label } = line;
  const key = keyText(row.key);
  return (
    <Link
      className="data-line"
      href={view.linkWith({ key })}
      aria-current={key === view.selected || undefined}
      title={key}
    >
      {Date.now() - row.changedAt < 2000 && <i key={row.changedAt} />}
      {view.isTree && <KeyRound aria-hidden className="muted" size={14} />}
      <code>{label}</code>
      {row.expireTime !== undefined && <TimeLeft until={row.expireTime} />}
      {row.isCrdt && <Badge>CRDT</Badge>}
      {row.versions > 1 && <Badge tone="warning">{row.versions} siblings</Badge>}
    </Link>
  );
}

interface FolderProps extends Omit<KeyRowsProps, 'rows'> {
  readonly line: FolderLine;
  setOpen(isOpen: boolean): void;
}

function Folder({ line, isAll, view, setOpen }: FolderProps): ReactElement {
  const prefix = keyText(line.prefix);
  const Chevron = line.isOpen ? ChevronDown : ChevronRight;
  const filter = `Show only ${prefix}`;
  return (
    <>
      <button
        type="button"
        className="data-line"
        title={prefix}
        aria-expanded={line.isOpen}
        onClick={() => setOpen(!line.isOpen)}
        onKeyDown={({ key }) => {
          if (key === 'ArrowRight' || key === 'ArrowLeft') setOpen(key === 'ArrowRight');
        }}
      >
        <Chevron aria-hidden size={14} />
        <code>{line.label}</code>
        <small>{`${countText(line.count)}${isAll ? '' : '+'} keys`}</small>
      </button>
      <Link className="button quiet icon" href={view.linkWith({ prefix })} aria-label={filter} title={filter}>
        <ListFilter aria-hidden size={14} />
      </Link>
    </>
  );
}

function moveFocus(event: KeyboardEvent): void {
  if (event.key !== 'ArrowDown' && event.key !== 'ArrowUp') return;
  event.preventDefault();
  const row = (event.target as HTMLElement).closest('li');
  (event.key === 'ArrowDown' ? row?.nextElementSibling : row?.previousElementSibling)
    ?.querySelector<HTMLElement>('.data-line')
    ?.focus();
}
