import { expect, test } from 'vitest';
import { bytesOf } from '../../text/bytes.ts';
import { hexOf } from '../../text/values.ts';
import type { Row } from './key-listing.ts';
import { foldersOf, treeLines } from './key-tree.ts';

function rowOf(name: string): Row {
  const key = bytesOf(name);
  return { id: hexOf(key), key, versions: 1, isCrdt: false, expireTime: undefined, changedAt: 0 };
}

function outline(names: readonly string[], revealed = ''): string[] {
  const opened = new Map(foldersOf(rowOf(revealed)).map((id) => [id, true]));
  return treeLines(names.map(rowOf), opened).map(
    (line) => `${'-'.repeat(line.depth)}${line.label}${line.kind === 'folder' ? ` (${line.count})` : ''}`,
  );
}

const names = ['a', 'a/', 'a/ b', 'a/é:1', 'a/é:2', 'only/one', 'x:y:10', 'x:y:11'];

test('makes a folder only for a prefix that several keys share', () => {
  expect(outline(names)).toEqual(['a', 'a/ (4)', 'only/one', 'x:y: (2)']);
});

test('opens the folders around a key, and gives every key a visible label', () => {
  expect(outline(names, 'a/é:2').slice(1, -2)).toEqual(['a/ (4)', '-a/', '-\\x20b', '-é: (2)', '--1', '--2']);
});

test('opens a folder that holds all the keys', () => {
  expect(outline(['//', '///', '//a'])).toEqual(['// (3)', '-//', '-/', '-a']);
});
