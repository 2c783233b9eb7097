import type { ReactElement } from 'react';

const explanations = {
  siblings: 'Keeps all concurrent writes until your application merges them. Use it for carts and documents.',
  'last-write-wins':
    'Keeps the write with the latest timestamp, and discards concurrent ones. Use it for caches and sessions.',
  linearizable:
    'Orders the writes to each key and supports compare-and-set, but always needs a majority of the replicas. Use it for locks and unique names.',
};

interface PolicyProps {
  readonly value: string;
  /** An existing bucket shows only its own policy. */
  readonly isFixed: boolean;
  onChange(policy: string): void;
}

export function PolicyChoice({ value, isFixed, onChange }: PolicyProps): ReactElement {
  return (
    <fieldset className="columns cluster-policies" disabled={isFixed}>
      <legend>
        Conflict policy <span className="muted">(can't be changed after the bucket is created)</span>
      </legend>
      {Object.entries(explanations)
        .filter(([policy]) => !isFixed || policy === value)
        .map(([policy, explanation]) => (
          <label key={policy}>
            <input type="radio" name="policy" checked={policy === value} onChange={() => onChange(policy)} />
            <strong>{policy}</strong>
            <small className="muted">{explanation}</small>
          </label>
        ))}
    </fieldset>
  );
}
