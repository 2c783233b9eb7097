import { expect, test } from 'vitest';
import { leadingNode, putOperation } from '../../test/support/services/leading-node.ts';
import { OwnersQuery, type Shown } from './owners-query.ts';

const stamps = { stamp: 1, revision: 1 };

/** Asks owners of which the others have a newer map at first. Resolves with what they have shown, and how many questions that took. */
async function ask(needs: 'remove' | 'write'): Promise<{ readonly shown: Shown; readonly asked: number }> {
  let asked = 0;
  const { parts, coordinator } = leadingNode({
    others: () => {
      asked++;
      return asked <= 2 ? { kind: 'wrong-layout' } : { kind: 'done', stamp: 1, floor: 0, record: undefined };
    },
  });
  const key = coordinator.keyOf(putOperation.recordKey, 3);
  const groups = parts.owners.groupsOf(key);
  const query =
    needs === 'remove'
      ? ({ kind: needs, round: 1, ...stamps } as const)
      : ({ kind: 'show', round: 1, isStampEnough: true } as const);
  const ignore = (): void => {};
  const options = { key, groups, needs, queryOf: () => query, deadlineMs: 1_000 };
  const listeners = { onRejected: ignore, onCorrupt: ignore, onOwnFailure: ignore };
  const shown = await new Promise<Shown>((resolve) => {
    new OwnersQuery(parts, { ...options, ...listeners }, resolve).start();
  });
  return { shown, asked };
}

test('owners are asked again under a newer map, but not to forget a deletion', async () => {
  expect(await ask('write')).toMatchObject({ shown: [{ owner: 1 }, { owner: 2 }] });
  expect(await ask('remove')).toEqual({ shown: undefined, asked: 2 });
});
