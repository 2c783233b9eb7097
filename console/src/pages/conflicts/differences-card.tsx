import { type ReactElement, useMemo, useState } from 'react';
import { Card, ScrollArea } from '../../ui/page.tsx';
import { differencesOf } from './differences.ts';
import type { Sibling } from './merges.ts';

/** Compares two of the siblings. There must be at least two. */
export function DifferencesCard({ siblings }: { readonly siblings: readonly Sibling[] }): ReactElement {
  const [[firstIndex, secondIndex], setPair] = useState((): [number, number] => {
    const [a, b] = siblings.flatMap(({ value }, index) => (value === undefined ? [] : [index]));
    return a === undefined || b === undefined ? [0, 1] : [a, b];
  });
  const [first, second] = [siblings[firstIndex] as Sibling, siblings[secondIndex] as Sibling];
  const { rows, note } = useMemo(() => differencesOf(first, second), [first, second]);
  const deleted = [first, second].find(({ value }) => value === undefined);
  const options = siblings.map(({ number }, index) => (
    <option key={number} value={index}>
      Sibling {number}
    </option>
  ));
  const numbers = { first: first.number, second: second.number, both: undefined, skipped: undefined };
  return (
    <Card
      title="Differences"
      description={
        deleted === undefined
          ? 'A highlighted line appears only in the sibling whose number it shows.'
          : `Sibling ${deleted.number} has no value, because it was deleted or has expired.`
      }
      actions={
        siblings.length > 2 && (
          <>
            <select
              aria-label="Compare"
              value={firstIndex}
              onChange={({ target }) => setPair([Number(target.value), secondIndex])}
            >
              {options}
            </select>
            <span className="muted">with</span>
            <select
              aria-label="Compare with"
              value={secondIndex}
              onChange={({ target }) => setPair([firstIndex, Number(target.value)])}
            >
              {options}
            </select>
          </>
        )
      }
    >
      {rows.length > 0 && (
        <div className="conflicts-diff mono">
          <ScrollArea label="Compared lines">
            {rows.map(({ side, parts: [before, changed, after] }, index) => (
              // biome-ignore lint/suspicious/noArrayIndexKey: a line has no identity other than its position
              <div key={index} data-side={side}>
                <b>
                  {numbers[side] !== undefined && <span className="visually-hidden">Only in sibling </span>}
                  {numbers[side]}
                </b>
                <span>
                  {before}
                  {changed !== '' && <mark>{changed}</mark>}
                  {after}
                </span>
              </div>
            ))}
          </ScrollArea>
        </div>
      )}
      {note !== undefined && <p className="muted">{note}</p>}
    </Card>
  );
}
