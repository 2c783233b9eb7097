/** The loaded keys as a tree or a flat list. Only the visible lines are rendered. */

import { useVirtualizer } from '@tanstack/react-virtual';
import { ChevronDown, ChevronRight, KeyRound, ListFilter } from 'lucide-react';
import { type KeyboardEvent, type ReactElement, useRef } from 'react';
import { Link } from 'wouter';
import { failureOf } from '../../api/failure.ts';
import { keyLabel } from '../../api/keys.ts';
import { keyText } from '../../text/bytes.ts';
import { Badge } from '../../ui/badge.tsx';
import { TimeLeft } from './expiry.tsx';
import type { MoreLine, RowLine, TreeLine } from './key-tree.ts';
import { idOf, type Place } from './rows.ts';

export interface ListView {
  readonly selected: Place | undefined;
  /** Empty for a flat list. */
  readonly delimiter: Uint8Array;
  /** Returns the page's URL with some parameters changed. */
  linkWith(changes: Readonly<Record<string, string>>): string;
  linkTo(key: Place): string;
}

interface KeyRowsProps {
  readonly lines: readonly TreeLine[];
  readonly view: ListView;
  onOpen(id: string, isOpen: boolean): void;
  onMore(levelId: string): void;
  onRetry(): void;
}

const rowHeight = 36;
const indentedLevelsMax = 8;

export function KeyRows({ lines, view, onOpen, ...events }: KeyRowsProps): ReactElement {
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
              {line.kind === 'more' && <More line={line} {...events} />}
              {line.kind === 'row' &&
                (line.row.isFolder ? (
                  <Folder line={line} view={view} setOpen={(isOpen) => onOpen(line.id, isOpen)} />
                ) : (
                  <KeyLink line={line} view={view} />
                ))}
            </li>
          );
        })}
      </ul>
    </div>
  );
}

function KeyLink({ line, view }: { readonly line: RowLine; readonly view: ListView }): ReactElement {
  const { row, label } = line;
  return (
    <Link
      className="data-line"
      href={view.linkTo(row)}
      aria-current={(view.selected !== undefined && idOf(view.selected) === row.id) || undefined}
      title={keyLabel(row)}
    >
      {Date.now() - row.changedAt < 2000 && <i key={row.changedAt} />}
      {view.delimiter.length > 0 && <KeyRound aria-hidden className="muted" size={14} />}
      <code>{label}</code>
      {row.expireTime !== undefined && <TimeLeft until={row.expireTime} />}
      {row.isCrdt && <Badge>CRDT</Badge>}
      {row.versions > 1 && <Badge tone="warning">{row.versions} siblings</Badge>}
    </Link>
  );
}

interface FolderProps {
  readonly line: RowLine;
  readonly view: ListView;
  setOpen(isOpen: boolean): void;
}

function Folder({ line, view, setOpen }: FolderProps): ReactElement {
  const { group, key } = line.row;
  const name = keyLabel(line.row).trimEnd();
  const Chevron = line.isOpen ? ChevronDown : ChevronRight;
  const filter = `Show only ${name}`;
  const href = view.linkWith({
    prefix: keyText(key),
    ...(group !== undefined && { group: keyText(group), key: '' }),
  });
  return (
    <>
      <button
        type="button"
        className="data-line"
        title={name}
        aria-expanded={line.isOpen}
        onClick={() => setOpen(!line.isOpen)}
        onKeyDown={({ key }) => {
          if (key === 'ArrowRight' || key === 'ArrowLeft') setOpen(key === 'ArrowRight');
        }}
      >
        <Chevron aria-hidden size={14} />
        <code>{line.label}</code>
        {key.length === 0 && <small>Key group</small>}
      </button>
      <Link className="button quiet icon" href={href} aria-label={filter} title={filter}>
        <ListFilter aria-hidden size={14} />
      </Link>
    </>
  );
}

function More({
  line: { level, levelId },
  onMore,
  onRetry,
}: Pick<KeyRowsProps, 'onMore' | 'onRetry'> & { readonly line: MoreLine }): ReactElement {
  if (level?.error !== undefined) {
    const { message } = failureOf(level.error);
    return (
      <button type="button" className="data-line" title={message} onClick={onRetry}>
        Try again
        <span role="alert" className="data-problem">
          {message}
        </span>
      </button>
    );
  }
  const isFirstPage = level === undefined || level.rows.length === 0;
  return (
    <button type="button" className="data-line muted" disabled={isFirstPage} onClick={() => onMore(levelId)}>
      {isFirstPage ? 'Loading…' : 'Load more'}
    </button>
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
