import { GitMerge } from 'lucide-react';
import { type ReactElement, useDeferredValue, useMemo, useState } from 'react';
import { mergeProblem } from '../../../../src/core/merge/sibling-merge.ts';
import { sentence } from '../../api/failure.ts';
import type { Value } from '../../gen/kindred/v1/types_pb.ts';
import { useDraftGuard } from '../../shell/drafts.ts';
import { Button } from '../../ui/button.tsx';
import { Card } from '../../ui/page.tsx';
import { Notice } from '../../ui/states.tsx';
import { draftsOf, mergedValue, type Sibling, textSiblingsOf } from './merges.ts';
import { OpenConflicts } from './open-conflicts.tsx';

interface EditorProps {
  readonly siblings: readonly Sibling[];
  onMerge(value: Value): void;
}

export function MergeEditor({ siblings, onMerge }: EditorProps): ReactElement {
  const drafts = useMemo(() => draftsOf(siblings), [siblings]);
  const [start, setStart] = useState(0);
  /** The edited texts by draft, so that a look at another draft doesn't lose them. */
  const [edits, setEdits] = useState<Readonly<Record<number, string>>>({});
  const text = edits[start] ?? drafts[start]?.text ?? '';
  useDraftGuard(drafts.some((draft, index) => (edits[index] ?? draft.text) !== draft.text));
  const checked = useDeferredValue(text);
  const texts = useMemo(() => textSiblingsOf(siblings), [siblings]);
  const problem = useMemo(
    () => (texts.length === 0 ? undefined : mergeProblem(checked, texts)),
    [checked, texts],
  );
  const setText = (next: string): void => setEdits({ ...edits, [start]: next });
  if (drafts.length === 0) {
    return (
      <Card
        title="Merge"
        description="Binary values can't be merged here. Keep one of the siblings instead."
      />
    );
  }
  return (
    <Card
      title="Merge"
      description="Edit a value that replaces all of these siblings. A merged draft also brings back anything that only one writer removed."
      actions={
        <label className="row muted">
          Start from
          <select
            className="conflicts-start"
            value={start}
            onChange={({ target }) => setStart(Number(target.value))}
          >
            {drafts.map(({ label }, index) => (
              <option key={label} value={index}>
                {label}
              </option>
            ))}
          </select>
        </label>
      }
    >
      <textarea
        className="mono conflicts-editor"
        aria-label="Merged value"
        rows={Math.max(4, text.split('\n', 16).length + 1)}
        spellCheck={false}
        value={text}
        onChange={({ target }) => setText(target.value)}
      />
      <OpenConflicts conflicts={drafts[start]?.conflicts ?? []} text={text} onChange={setText} />
      {problem !== undefined && <Notice tone="warning">{sentence(problem)}</Notice>}
      <div className="row">
        <Button
          variant="primary"
          icon={GitMerge}
          disabled={problem !== undefined}
          onClick={() => mergeProblem(text, texts) ?? onMerge(mergedValue(text, siblings))}
        >
          Review the merge
        </Button>
      </div>
    </Card>
  );
}
