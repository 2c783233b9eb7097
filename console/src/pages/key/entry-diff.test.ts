import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { type HistoryEntry, HistoryEntrySchema } from '../../gen/kindred/v1/history_pb.ts';
import { bytesOf } from '../../text/bytes.ts';
import { diffOf } from './entry-diff.ts';

function entry(text: string | undefined): HistoryEntry {
  return create(HistoryEntrySchema, {
    body:
      text === undefined ? { case: 'deleted', value: {} } : { case: 'value', value: { data: bytesOf(text) } },
  });
}

test.for([
  ['{"a":1,"b":2}', '{"a":1,"b":3}', [' {', '   "a": 1,', '-  "b": 2', '+  "b": 3', ' }']],
  ['[1]', '[ 1 ]', ['-[1]', '+[ 1 ]']],
  ['on', undefined, ['-on']],
  ['on', 'on', 'The text is the same.'],
  ['on', '\0', "Binary values can't be compared."],
] as const)('compares %j with %j', ([earlier, later, expected]) => {
  expect(diffOf(entry(earlier), entry(later))).toEqual(expected);
});
