/** Groups sorted keys into folders, at each `/` or `:`. */

import { keyText } from '../../text/bytes.ts';
import type { Row } from './key-listing.ts';

interface Line {
  readonly id: string;
  readonly depth: number;
  /** The part of the key or prefix that follows the enclosing folder. */
  readonly label: string;
}

export interface KeyLine extends Line {
  readonly kind: 'key';
  readonly row: Row;
}

export interface FolderLine extends Line {
  readonly kind: 'folder';
  readonly prefix: Uint8Array;
  readonly count: number;
  readonly isOpen: boolean;
}

export type TreeLine = KeyLine | FolderLine;

const isSeparator = (byte: number): boolean => byte === 0x2f || byte === 0x3a;

export function keyLine(row: Row, depth = 0, offset = 0): KeyLine {
  // A key can be equal to its folder's prefix.
  const label = keyText(row.key.subarray(offset)) || keyText(row.key);
  return { kind: 'key', id: row.id, depth, label, row };
}

/**
 * Returns the visible lines. A folder has at least two keys, and is named after the longest prefix that they share. It is closed
 * unless `opened` says otherwise or it holds all the keys.
 */
export function treeLines(all: readonly Row[], opened: ReadonlyMap<string, boolean>): TreeLine[] {
  function linesOf(rows: readonly Row[], depth: number, offset: number): TreeLine[] {
    const branches = Map.groupBy(rows, ({ id, key }) => {
      const at = key.subarray(offset).findIndex(isSeparator);
      return at < 0 ? id : folderId(id, offset + at + 1);
    });
    return [...branches.values()].flatMap((branch) => {
      const [first, last] = [branch[0] as Row, branch.at(-1) as Row];
      if (first === last) return [keyLine(first, depth, offset)];
      const prefix = sharedFolder(first.key, last.key);
      const id = folderId(first.id, prefix.length);
      const isOpen = opened.get(id) ?? branch.length === all.length;
      const label = keyText(prefix.subarray(offset));
      const folder: FolderLine = { kind: 'folder', id, depth, label, prefix, count: branch.length, isOpen };
      return isOpen ? [folder, ...linesOf(branch, depth + 1, prefix.length)] : [folder];
    });
  }
  return linesOf(all, 0, 0);
}

/** Returns the IDs of all folders that could enclose a key. */
export function foldersOf({ id, key }: Pick<Row, 'id' | 'key'>): string[] {
  return [...key].flatMap((byte, index) => (isSeparator(byte) ? [folderId(id, index + 1)] : []));
}

function folderId(keyId: string, prefixBytes: number): string {
  return `${keyId.slice(0, 2 * prefixBytes)}*`;
}

function sharedFolder(first: Uint8Array, last: Uint8Array): Uint8Array {
  const difference = first.findIndex((byte, index) => byte !== last[index]);
  const shared = difference < 0 ? first : first.subarray(0, difference);
  return shared.subarray(0, shared.findLastIndex(isSeparator) + 1);
}
