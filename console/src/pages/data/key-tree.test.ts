import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { KeySchema } from '../../gen/kindred/v1/types_pb.ts';
import { bytesOf } from '../../text/bytes.ts';
import { type Level, rootId } from './key-listing.ts';
import { treeLines } from './key-tree.ts';
import { foldersOf, type Row, rowOf } from './rows.ts';

function row(name: string, isFolder = false, group?: string): Row {
  const key =
    group === undefined ? { key: bytesOf(name) } : { group: bytesOf(group), groupKey: bytesOf(name) };
  return rowOf(create(KeySchema, key), undefined, isFolder);
}

function level(rows: Row[], isComplete = true): Level {
  return { rows, isComplete, isLoading: false, error: undefined };
}

function outline(levels: [string, Level][], opened: string[]): string[] {
  return treeLines(new Map(levels), new Map(opened.map((id) => [id, true])), undefined).map(
    (line) => '-'.repeat(line.depth) + (line.kind === 'row' ? line.label : '…'),
  );
}

test('gives every key a visible label, and marks the levels that have more rows', () => {
  const [folder, group] = [row('a/', true), row('', true, 'g')];
  const levels: [string, Level][] = [
    [rootId, level([row('a'), folder, row('b/', true), group])],
    [folder.id, level([row('a/'), row('a/ b')], false)],
    [group.id, level([row('x/', true, 'g')])],
  ];
  expect(outline(levels, [folder.id, group.id])).toEqual([
    ...['a', 'a/', '-a/', '-\\x20b', '-…', 'b/'],
    ...['g ›', '-x/', '--…'],
  ]);
});

test('finds the folders around a key, below the prefix', () => {
  const ids = (...rows: Row[]): string[] => rows.map(({ id }) => id);
  expect(foldersOf(row('a::b:::c'), row('a:'), bytesOf('::'))).toEqual(ids(row('a::b::', true)));
  expect(foldersOf(row('x/y', false, 'g'), row(''), bytesOf('/'))).toEqual(
    ids(row('', true, 'g'), row('x/', true, 'g')),
  );
});
