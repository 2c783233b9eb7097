/** Compares two entries of a key's history, line by line. */

import { structuredPatch } from 'diff';
import type { HistoryEntry } from '../../gen/kindred/v1/history_pb.ts';
import { jsonProblem, prettyJson } from '../../text/values.ts';
import { textOf } from '../../text/versions.ts';

/** The comparison blocks the page, and its cost grows with the square of the differences. */
const editsMax = 2000;

/** Returns the lines of a unified diff, or a sentence that says why there are none. */
export function diffOf(earlier: HistoryEntry, later: HistoryEntry): string[] | string {
  const texts = [earlier, later].map((entry) => (entry.body.case === 'deleted' ? '' : textOf(entry)));
  const [from, to] = texts;
  if (from === undefined || to === undefined) return "Binary values can't be compared.";
  if (from === to) return 'The text is the same.';
  // Indenting separates the fields of JSON, but would hide a change that consists only of whitespace.
  const indented = [from, to].map((text) => (jsonProblem(text) === undefined ? prettyJson(text) : text));
  const [before = '', after = ''] = indented[0] === indented[1] ? [from, to] : indented;
  const patch = structuredPatch('', '', before && `${before}\n`, after && `${after}\n`, '', '', {
    maxEditLength: editsMax,
  });
  if (patch === undefined) return 'The values differ too much to be compared.';
  return patch.hunks.flatMap(({ newStart, lines }) =>
    newStart > 1 ? [`@ line ${newStart}`, ...lines] : lines,
  );
}
