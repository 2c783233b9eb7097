import { expect, test } from 'vitest';
import { done, leadingNode, putOperation } from '../../test/support/services/leading-node.ts';
import { replace } from '../../test/support/services/wired-node.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { Deadlines } from '../env/deadlines.ts';
import { AcceptorsQuery, type Shown } from './acceptors-query.ts';

const stamps = { stamp: 1, revision: 1 };

/** Queries acceptors that initially have a newer map. Resolves with their states and the number of requests sent. */
async function ask(needs: 'remove' | 'write'): Promise<{ readonly shown: Shown; readonly asked: number }> {
  let asked = 0;
  const node = await leadingNode({
    own: () => done,
    others: () => {
      asked++;
      return asked <= 2 ? { kind: 'wrong-layout' } : { kind: 'done', stamp: 1, floor: 0, record: undefined };
    },
  });
  replace(node.layout, { reached: async () => {} });
  const { env, acceptorClient: client, partitionRegions: regions, keyCoordinator } = node;
  const queries = new Deadlines<AcceptorsQuery>(env, (late) => late.end());
  const parts = { ...node, clock: env.clock, client, regions, queries };
  const key = keyCoordinator.keyOf(putOperation.recordKey, stableOwnerClass(3));
  const groups = parts.owners.groupsOf(key);
  const query =
    needs === 'remove'
      ? ({ kind: needs, round: 1, ...stamps } as const)
      : ({ kind: 'show', round: 1, isStampEnough: true } as const);
  const ignore = (): void => {};
  const options = { key, groups, needs, queryOf: () => query, deadlineMs: 1_000 };
  const listeners = { onRejected: ignore, onCorrupt: ignore, onOwnFailure: ignore };
  const shown = await new Promise<Shown>((resolve) => {
    new AcceptorsQuery(parts, { ...options, ...listeners }, resolve).start();
  });
  return { shown, asked };
}

test('retries a query under a newer map, unless it removes a tombstone', async () => {
  expect(await ask('write')).toMatchObject({ shown: [{ acceptor: 1 }, { acceptor: 2 }] });
  expect(await ask('remove')).toEqual({ shown: undefined, asked: 2 });
});
