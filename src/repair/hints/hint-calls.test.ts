import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { brokenDisk } from '../../../test/support/fakes/controlled-engine.ts';
import { a, bucket, keyOf, openStore, written } from '../../../test/support/services/hinting-node.ts';
import { MalformedError } from '../../core/binary.ts';
import { encodeRecord } from '../../core/causality/record-codec.ts';
import { nodeId } from '../../core/identity.ts';
import type { KeepHint } from '../../gen/kindred/peer/v1/peer.ts';
import type { ReplyBody } from '../../peer-link/peer-calls.ts';
import { EngineError } from '../../storage/engine.ts';
import { hintCalls } from './hint-calls.ts';
import { HintKeeper } from './hint-keeper.ts';

test('a peer that asks to keep a hint is told what became of it, and nonsense is refused', async () => {
  const store = await openStore();
  const { record } = written(await store.write('other', 'v'));
  const bytes = encodeRecord(record, crc32);
  let isLeaving = false;
  const keeper = new HintKeeper(
    {
      hints: store.hints,
      markOf: () => 0,
      isLeaving: () => isLeaving,
      onDropped: () => undefined,
      onUnexpected: () => undefined,
    },
    { bytesWaitingMax: 100 },
  );
  const { keepHint } = hintCalls({
    self: nodeId('self'),
    keeper,
    buckets: new Map([['default', bucket]]),
    isMember: (node) => ['self', 'a', 'b'].includes(node),
  });
  const ask = async (call: Partial<KeepHint>): Promise<ReplyBody> =>
    await keepHint(
      { target: 'a', key: keyOf('k'), record: bytes, targetMark: 9, ...call },
      { node: 'b', placedBy: 1, deadlineMs: 0 },
    );
  expect(await ask({})).toEqual({ $case: 'hintKept', value: { stored: true } });
  expect(store.hints.get(a, keyOf('k'))).toMatchObject({ receiverMark: 9, counted: true, madeHere: false });
  isLeaving = true;
  expect(await ask({ key: keyOf('k2') })).toEqual({ $case: 'hintKept', value: { stored: false } });
  expect(store.hints.get(a, keyOf('k2'))).toBeUndefined();
  isLeaving = false;
  for (const nonsense of [
    { target: 'self' },
    { target: 'nobody' },
    { key: Buffer.from('no bucket') },
    { key: Buffer.from('unknown\0k') },
    { record: bytes.slice(1) },
  ]) {
    await expect(ask(nonsense)).rejects.toThrow(MalformedError);
  }
  store.engine.failure = brokenDisk();
  await expect(ask({})).rejects.toThrow(EngineError);
});
