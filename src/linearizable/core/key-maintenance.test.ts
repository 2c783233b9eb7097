import { expect, test } from 'vitest';
import { stampOf } from '../../core/cluster-map/stamp.ts';
import { absentSince, type LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import { type Asking, writeRecord } from './key-agreement.ts';
import { collectDeletion, isCollectable, repairRecord, rewriteRecord } from './key-maintenance.ts';
import { Leadership } from './leadership.ts';

const deletion: LinearizableRecord = { ...absentSince(0), stamp: stampOf(1, 5), revision: stampOf(1, 4) };
const shownBy = (acceptor: number, record: LinearizableRecord | undefined) => ({
  ...{ acceptor, record, stamp: record?.stamp ?? 0, floor: 0 },
});
const majority = [shownBy(1, deletion), shownBy(2, deletion)];

function begin(work: (lead: Leadership) => Asking<boolean>): Asking<boolean> {
  const steps = work(new Leadership(2, [[1, 2, 3]]));
  expect(steps.next().value).toEqual({ kind: 'read' });
  return steps;
}

test('collects a tombstone that every acceptor holds', () => {
  const steps = begin((lead) =>
    collectDeletion(
      lead,
      lead.use('k', () => deletion),
      () => true,
    ),
  );
  expect(steps.next(majority).value).toEqual({ kind: 'compare' });
  expect(steps.next([...majority, shownBy(3, deletion)]).value).toEqual({ kind: 'remove', record: deletion });
  expect(steps.next([])).toEqual({ done: true, value: true });
});

test('keeps a tombstone if a membership change starts while the acceptors are being queried', () => {
  let isChanging = false;
  const steps = begin((lead) =>
    collectDeletion(
      lead,
      lead.use('k', () => deletion),
      () => !isChanging,
    ),
  );
  expect(steps.next(majority).value).toEqual({ kind: 'compare' });
  isChanging = true;
  expect(steps.next([...majority, shownBy(3, deletion)])).toEqual({ done: true, value: false });
});

test('rewrites a tombstone that one acceptor lacks, for a later ballot to collect', () => {
  const steps = begin((lead) =>
    collectDeletion(
      lead,
      lead.use('k', () => deletion),
      () => true,
    ),
  );
  steps.next(majority);
  const again = { ...deletion, stamp: stampOf(2, 1) };
  expect(steps.next([...majority, shownBy(3, undefined)]).value).toMatchObject({
    kind: 'write',
    record: again,
  });
  expect(steps.next([])).toEqual({ done: true, value: false });
  expect(isCollectable(again, new Leadership(2, [[1, 2, 3]]))).toBe(false);
  expect(isCollectable(again, new Leadership(3, [[1, 2, 3]]))).toBe(true);
  expect(isCollectable(absentSince(9), new Leadership(3, [[1, 2, 3]]))).toBe(false);
});

test('repairs a corrupt record with a write made after the corruption was reported', () => {
  const corruption = { acceptor: 3, corruptionId: 12 };
  const steps = begin((lead) =>
    rewriteRecord(
      lead,
      lead.use('k', () => undefined),
      corruption,
    ),
  );
  const record = { ...deletion, stamp: stampOf(2, 1) };
  expect(steps.next(majority).value).toEqual({ kind: 'write', record, mends: corruption });
});

test('stops tracking a possibly uncommitted key once all acceptors report it', () => {
  const lead = new Leadership(2, [[1, 2, 3]]);
  const key = lead.use('k', () => undefined);
  const written = { ...deletion, stamp: lead.nextStamp() };
  const write = writeRecord(key, written);
  write.next();
  write.next(undefined);
  lead.release('k');
  expect(lead.unsettled()).toEqual(['k']);
  const steps = repairRecord(
    lead,
    lead.use('k', () => written),
  );
  expect(steps.next().value).toEqual({ kind: 'compare' });
  expect(steps.next([1, 2, 3].map((acceptor) => shownBy(acceptor, written))).done).toBe(true);
  lead.release('k');
  expect(lead.keyCount).toBe(0);
});

test('rewrites a key only if an acceptor lacks its newest record or still holds a removed one', () => {
  const repair = (): Asking<boolean> =>
    begin((lead) =>
      repairRecord(
        lead,
        lead.use('k', () => undefined),
      ),
    );
  const equal = repair();
  equal.next(majority);
  expect(equal.next([...majority, shownBy(3, deletion)])).toEqual({ done: true, value: true });
  const behind = repair();
  behind.next(majority);
  // One acceptor did not respond, so its state is unknown.
  expect(behind.next(undefined).value).toMatchObject({ kind: 'write', record: { stamp: stampOf(2, 1) } });
  const forgotten = repair();
  forgotten.next([shownBy(1, undefined), shownBy(2, undefined)]);
  const shown = [shownBy(1, undefined), shownBy(2, undefined), shownBy(3, deletion)];
  expect(forgotten.next(shown).value).toMatchObject({ kind: 'write', record: { value: undefined } });
  expect(forgotten.next([])).toEqual({ done: true, value: true });
});
