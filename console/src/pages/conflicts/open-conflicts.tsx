/** The conflicts that are still marked in a draft, each with a button for every choice. */

import type { ReactElement } from 'react';
import type { Conflict } from '../../../../src/core/merge/text-merge.ts';
import { Button } from '../../ui/button.tsx';

interface ConflictsProps {
  readonly conflicts: readonly Conflict[];
  readonly text: string;
  onChange(text: string): void;
}

/** Every keystroke searches the draft for this many conflicts. Any others can be resolved in the text. */
const offeredMax = 50;

export function OpenConflicts({ conflicts, text, onChange }: ConflictsProps): ReactElement | undefined {
  const open = conflicts.slice(0, offeredMax).filter(({ marked }) => text.includes(marked));
  if (open.length === 0) return undefined;
  return (
    <ul className="conflicts-summary" aria-label="Conflicting fields">
      {open.map(({ name, marked, choices }) => (
        <li key={name} className="row">
          <span>
            The siblings disagree on <code>{name}</code>.
          </span>
          {choices.map((choice) => (
            <Button
              key={choice.number}
              small
              aria-label={`Use sibling ${choice.number} for ${name}`}
              // A replacement string would give `$&` in the value a special meaning.
              onClick={() => onChange(text.replace(marked, () => choice.text))}
            >
              Use sibling {choice.number}
            </Button>
          ))}
        </li>
      ))}
    </ul>
  );
}
