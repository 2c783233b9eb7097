/** Lays out the loaded levels as the lines of a tree. */

import { keyText } from '../../text/bytes.ts';
import { type Level, type Levels, rootId } from './key-listing.ts';
import type { Place, Row } from './rows.ts';

interface Line {
  readonly id: string;
  readonly depth: number;
}

export interface RowLine extends Line {
  readonly kind: 'row';
  readonly row: Row;
  /** The part of the key or prefix that follows the enclosing folder. */
  readonly label: string;
  readonly isOpen: boolean;
}

/** The end of a level that has more rows, or that could not be loaded. */
export interface MoreLine extends Line {
  readonly kind: 'more';
  readonly levelId: string;
  readonly level: Level | undefined;
}

export type TreeLine = RowLine | MoreLine;

/** A folder is closed unless `opened` says otherwise, or it is all that its level has. `group` is the group of the scope. */
export function treeLines(
  levels: Levels,
  opened: ReadonlyMap<string, boolean>,
  group: Uint8Array | undefined,
): TreeLine[] {
  function linesOf(levelId: string, parent: Place, depth: number): TreeLine[] {
    const level = levels.get(levelId);
    const lines = (level?.rows ?? []).flatMap((row): TreeLine[] => {
      const isOpen =
        row.isFolder && (opened.get(row.id) ?? (level?.isComplete === true && level.rows.length === 1));
      const line: RowLine = { kind: 'row', id: row.id, depth, row, label: labelOf(row, parent), isOpen };
      return isOpen ? [line, ...linesOf(row.id, row, depth + 1)] : [line];
    });
    if (level?.isComplete && level.error === undefined) return lines;
    return [...lines, { kind: 'more', id: `${levelId}+`, depth, levelId, level }];
  }
  return linesOf(rootId, { group, key: new Uint8Array() }, 0);
}

function labelOf({ group, key }: Row, parent: Place): string {
  if (group !== undefined && parent.group === undefined)
    return `${keyText(group)} › ${keyText(key)}`.trimEnd();
  // A key can be equal to its folder's prefix.
  return keyText(key.subarray(parent.key.length)) || keyText(key);
}
