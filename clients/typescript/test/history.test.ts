import { type CallContext, Status } from 'nice-grpc';
import { expect, test } from 'vitest';
import { reject } from '../../../test/support/grpc/scripted-server.ts';
import {
  GetHistoryResponse,
  RevertOutcome,
  type RevertRangeRequest,
  RevertRangeResponse,
} from '../src/gen/kindred/v1/history.ts';
import { lastValue } from '../src/index.ts';
import { clientOf, failureOf, node } from './support/fixtures.ts';

const to = new Date(1000);

function progress(key: string, outcome: RevertOutcome, done = false): RevertRangeResponse {
  return RevertRangeResponse.fromPartial({
    keys: [{ key: { key: Buffer.from(key) }, outcome }],
    unchanged: 1,
    writtenBefore: { seconds: 60 },
    resumeToken: Buffer.from(key),
    done,
  });
}

test('revertPrefix resumes after its last message, and adds up the outcomes', async () => {
  async function* revertRange({ resumeToken }: RevertRangeRequest): AsyncGenerator<RevertRangeResponse> {
    yield resumeToken.length === 0
      ? progress('a', RevertOutcome.REVERT_OUTCOME_RESTORED)
      : progress('b', RevertOutcome.REVERT_OUTCOME_CHANGED_SINCE, true);
  }
  expect(await clientOf([await node({ revertRange })]).revertPrefix('b', 'p', { to })).toMatchObject({
    restored: 1,
    unchanged: 2,
    skipped: [{ text: 'b', outcome: 'CHANGED_SINCE' }],
  });
});

test('revertPrefix can undo only the deletions of one author', async () => {
  const requests: RevertRangeRequest[] = [];
  async function* revertRange(request: RevertRangeRequest): AsyncGenerator<RevertRangeResponse> {
    requests.push(request);
    yield progress('a', RevertOutcome.REVERT_OUTCOME_RESTORED, true);
  }
  const bucket = clientOf([await node({ revertRange })]).bucket('b');
  const narrow = { deletionsOnly: true, author: 'ann', local: true };
  await bucket.revertPrefix('p', { to, ...narrow });
  await bucket.revertPrefix('p', { to });
  expect(requests).toMatchObject([narrow, { deletionsOnly: false, local: false }]);
  expect(requests[1]?.author).toBeUndefined();
});

test('a revertPrefix that fails after it has started has an unknown outcome, and says how to continue', async () => {
  async function* revertRange(
    _: RevertRangeRequest,
    context: CallContext,
  ): AsyncGenerator<RevertRangeResponse> {
    yield progress('a', RevertOutcome.REVERT_OUTCOME_RESTORED);
    reject(context, Status.PERMISSION_DENIED, 'not allowed', {});
  }
  const error = await failureOf(clientOf([await node({ revertRange })]).revertPrefix('b', 'p', { to }));
  expect(error).toMatchObject({ code: 'PERMISSION_DENIED', outcome: 'UNKNOWN' });
  expect(error.message).toContain('writtenBefore set to 1970-01-01T00:01:00.000Z');
});

test('a typed history reports an undecodable entry, and getAt resolves siblings', async () => {
  const getHistory = ({ at }: { at?: unknown }): GetHistoryResponse =>
    GetHistoryResponse.fromPartial({
      entries: ['2', at === undefined ? '{' : '1'].map((text) => ({
        body: { $case: 'value', value: { data: Buffer.from(text) } },
      })),
    });
  const client = clientOf([await node({ getHistory })]);
  const { entries } = await client.bucket('b').history('k');
  expect(entries).toMatchObject([{ value: 2 }, { value: undefined, error: { reason: 'TYPE_MISMATCH' } }]);
  expect(await client.bucket('b', { resolver: lastValue }).getAt('k', to)).toBe(2);
  expect((await failureOf(client.bucket('b').getAt('k', to))).message).toContain('had 2 siblings');
});
