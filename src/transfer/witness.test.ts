import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { ClusterLayout } from '../config/cluster-layout.ts';
import { parseConfig } from '../config/parse-config.ts';
import { recordKeyOf, recordKeysOf } from '../core/layout/record-key.ts';
import { hash64 } from '../env/xxhash.ts';
import { AskWitness_Step } from '../gen/kindred/peer/v1/peer.ts';
import { logIdleMsMax, Witness } from './witness.ts';

const { STEP_MARK, STEP_POLL, STEP_CLOSE } = AskWitness_Step;
const text =
  '{ node: n1, members: [{ id: n1, host: n1 }], buckets: [{ name: bank, conflict_policy: linearizable }] }';
const { config } = parseConfig({ file: { name: 'test', text } });

function setUp(bytesMax?: number) {
  const env = new FakeEnv();
  const layout = new ClusterLayout(config, hash64);
  let onLock = (_: Uint8Array): void => {};
  const acceptor = {
    locksStored: undefined,
    onLock: (listener: typeof onLock) => {
      onLock = listener;
    },
  };
  const pauses = { begin: () => {}, end: () => {} };
  const witness = new Witness({ env, layout, acceptor, pauses, store: 1 }, bytesMax);
  const voters = witness.voters.of('bank')?.digest as Uint8Array;
  return {
    env,
    ask: (step: AskWitness_Step, exportId = 1, more = {}) =>
      witness.answer({ step, exportId, bucket: 'bank', ...recordKeysOf('bank'), voters, ...more }),
    lock: (count: number, bucket = 'bank') => {
      for (let number = 0; number < count; number++) onLock(recordKeyOf(bucket, Buffer.from(`${number}`)));
    },
  };
}

test('reports each locked key of the bucket once, in pages', async () => {
  const { ask, lock } = setUp();
  await ask(STEP_MARK);
  lock(1_500);
  lock(10);
  lock(10, 'other');
  const reports = [await ask(STEP_POLL), await ask(STEP_POLL), await ask(STEP_POLL)];
  expect(reports.map(({ keys, more }) => [keys.length, more])).toEqual([
    [1_024, true],
    [476, false],
    [0, false],
  ]);
});

test('a log that overflows stays unusable, and its memory is freed', async () => {
  const { ask, lock } = setUp(1_000);
  await ask(STEP_MARK);
  lock(100);
  await ask(STEP_MARK, 2);
  lock(10);
  expect(await ask(STEP_POLL)).toMatchObject({ keys: [], problem: expect.stringContaining('memory') });
  await ask(STEP_CLOSE, 2);
  await ask(STEP_MARK, 3);
  lock(10);
  expect((await ask(STEP_POLL, 3)).keys).toHaveLength(10);
});

test('deletes the log of an export that has stopped calling', async () => {
  const { env, ask } = setUp();
  await ask(STEP_MARK);
  env.advance(logIdleMsMax + 1);
  expect((await ask(STEP_POLL)).problem).toBe('restarted or lost contact');
});

test.for([{ voters: new Uint8Array(8) }, { bucket: 'default' }])('rejects a mark with %o', async (more) => {
  expect((await setUp().ask(STEP_MARK, 1, more)).problem).toContain('replicas of the bucket');
});
