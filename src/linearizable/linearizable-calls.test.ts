import { expect, test } from 'vitest';
import { putOperation } from '../../test/support/services/leading-node.ts';
import { keyOf, replace, replyOf, wiredNode } from '../../test/support/services/wired-node.ts';
import { AskOwner, AskOwner_Step, OwnerAnswer_Kind } from '../gen/kindred/peer/v1/peer.ts';
import type { OwnRecords } from '../replica/core/acceptor-query.ts';

const never = (): never => expect.unreachable();

/** Sends a request to a node whose acceptor promises nothing. */
async function ask(asked: object, isCopying = false, response: OwnRecords['response'] = never) {
  const node = await wiredNode({
    members: ['n1', 'n2', 'n3'],
    partitions: 8,
    buckets: [putOperation.bucket],
  });
  replace(node.acceptor, { promise: never, response });
  replace(node.storeRebuild, { isCopying });
  const key = Buffer.from(keyOf('k', putOperation.bucket.name)).toString('base64');
  const value = AskOwner.fromJSON({ store: node.store.identity.replicaId, key, ...asked });
  return await replyOf(node, 'n2', { $case: 'askOwner', value });
}

test.each([{ partition: 8 }, { replication: 2 ** 31 }])('rejects a prepare request for %o', async (place) => {
  const asked = { step: AskOwner_Step.STEP_PROMISE, round: 5, leaderStore: 1, ...place };
  await expect(ask(asked)).rejects.toThrow(/a prepare request needs/);
});

test.each([{ round: 5 }, { stampOnly: false }, { otherKeys: Array.from({ length: 32 }, () => 'AA==') }])(
  'rejects an invalid joint read (%#)',
  async (changes) => {
    const asked = { step: AskOwner_Step.STEP_SHOW, stampOnly: true, otherKeys: ['AA=='], ...changes };
    await expect(ask(asked)).rejects.toThrow(/a joint read gets only/);
  },
);

test('a store that abstains promises nothing', async () => {
  const asked = { step: AskOwner_Step.STEP_PROMISE, round: 5, leaderStore: 1, leaderProcess: 1 };
  expect(await ask(asked, true)).toMatchObject({ value: { kind: OwnerAnswer_Kind.KIND_OTHER_STORE } });
});

test('a store that abstains still serves leaderless reads, which need no promise', async () => {
  const outcome = { kind: 'done', stamp: 7, floor: 0, record: undefined } as const;
  const kindUnder = (round: number) =>
    ask({ step: AskOwner_Step.STEP_SHOW, round }, true, () => ({ outcome, stored: undefined }));
  expect(await kindUnder(0)).toMatchObject({ value: { kind: OwnerAnswer_Kind.KIND_DONE, stamp: 7 } });
  expect(await kindUnder(5)).toMatchObject({ value: { kind: OwnerAnswer_Kind.KIND_OTHER_STORE } });
});
