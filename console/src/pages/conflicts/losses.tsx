import { type ReactElement, useMemo } from 'react';
import type { Value } from '../../gen/kindred/v1/types_pb.ts';
import { countText } from '../../text/format.ts';
import { lostParts, type Sibling } from './merges.ts';

interface LossesProps {
  readonly sibling: Sibling;
  /** Undefined if the key is deleted. */
  readonly result: Value | undefined;
}

const shownMax = 10;

/** Shows what a resolution discards from one sibling. */
export function Losses({ sibling, result }: LossesProps): ReactElement {
  const lost = useMemo(() => lostParts(sibling, result), [sibling, result]);
  const isUndone = sibling.version.body.case === 'deleted' && result !== undefined;
  const verdict = lost.length === 0 ? 'loses nothing.' : 'loses:';
  return (
    <li>
      <strong>Sibling {sibling.number}</strong>{' '}
      {isUndone ? 'is a deletion, which the new value undoes.' : verdict}
      {[...new Set(lost.slice(0, shownMax))].map((part) => (
        <code key={part} className="conflicts-lost">
          {part.replace(/^(.{200}).+/su, '$1…')}
        </code>
      ))}
      {lost.length > shownMax && `and ${countText(lost.length - shownMax)} more`}
    </li>
  );
}
