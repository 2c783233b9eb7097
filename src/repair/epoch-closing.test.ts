import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { VersionedRecord } from '../core/causality/record.ts';
import { nodeId, replicaId } from '../core/identity.ts';
import { EpochClosing, type EpochClosingDependencies } from './epoch-closing.ts';

const peer = nodeId('b');
const entry = (epoch: number) => ({ replica: replicaId(2), epoch, counter: 1 });
const record: VersionedRecord = { clock: [entry(1), entry(2), entry(3)], versions: [] };

/** A node with one peer, whose store has opened epoch 3. */
class Ground {
  readonly layout = {
    self: { id: nodeId('a') },
    others: [{ id: peer }],
    map: { lost: [] },
    step: undefined as string | undefined,
  };
  readonly identity = {
    replicaId: 1,
    epochs: { replica: 1, newest: { epoch: 1 } },
    running: { now: () => this.nowMs },
  };
  nowMs = 0;
  stored: string | undefined;
  flushed: Promise<void> = Promise.resolve();
  closing = this.#open();

  #open(): EpochClosing {
    const saved = {
      history: () => this.stored,
      putHistory: async (text: string | undefined) => {
        this.stored = text;
      },
    };
    const { layout, identity } = this;
    const onError = (error: unknown) => expect.unreachable(String(error));
    const deps = { layout, identity, hints: { bytes: 0 }, saved, flush: () => this.flushed, onError };
    return new EpochClosing(deps as unknown as EpochClosingDependencies, { graceMs: 30, longClock: 3 });
  }

  async restart(): Promise<void> {
    await nextTurn();
    this.closing = this.#open();
  }

  /** By default, runs enough exchanges to complete all steps. */
  compare(count = 12): void {
    for (let times = 0; times < count; times++) {
      this.nowMs += 10;
      this.closing.compared(peer, this.nowMs, { replica: 2, newestEpoch: 3, keepsHints: false });
    }
  }

  get entriesLeft(): number {
    return this.closing.close(record).clock.length;
  }
}

test('compacts old epochs after the exchanges, but not after a new map or a corrupt record', () => {
  const ground = new Ground();
  expect(ground.entriesLeft).toBe(3);
  ground.compare();
  expect(ground.entriesLeft).toBe(2);
  ground.closing.resetHistory();
  expect(ground.entriesLeft).toBe(3);
  ground.compare();
  expect(ground.entriesLeft).toBe(2);
  ground.layout.step = 'copy';
  expect(ground.entriesLeft).toBe(3);
});

test('a node that restarts after every exchange compacts as soon as one that keeps running', async () => {
  const [running, restarting] = [new Ground(), new Ground()];
  for (let times = 0; times < 12; times++) {
    running.compare(1);
    restarting.compare(1);
    await restarting.restart();
    expect(restarting.entriesLeft).toBe(running.entriesLeft);
  }
  expect(restarting.entriesLeft).toBe(2);
});

test.for<[string, (ground: Ground) => void]>([
  ['a reset', (ground) => ground.closing.resetHistory()],
  ['a new replica ID', (ground) => ground.identity.replicaId++],
])('the stored proof does not survive %s', async ([, happen]) => {
  const ground = new Ground();
  ground.compare();
  await ground.restart();
  happen(ground);
  await ground.restart();
  expect(ground.entriesLeft).toBe(3);
});

test('the proof is stored only after the records, and not if it was reset in between', async () => {
  const ground = new Ground();
  const flush = Promise.withResolvers<void>();
  ground.flushed = flush.promise;
  ground.compare();
  await nextTurn();
  expect(ground.stored).toBeUndefined();
  ground.closing.resetHistory();
  flush.resolve();
  await nextTurn();
  expect(ground.stored).toBeUndefined();
});

test('a node without peers compacts a very long clock of its own at once', () => {
  const { layout, identity, closing } = new Ground();
  layout.others.pop();
  identity.epochs.newest.epoch = 20;
  const entriesLeft = (replica: number, length: number): number => {
    const clock = Array.from({ length }, (_, at) => ({ ...entry(at + 1), replica: replicaId(replica) }));
    return closing.close({ clock, versions: [] }).clock.length;
  };
  expect([entriesLeft(1, 11), entriesLeft(1, 12), entriesLeft(2, 12)]).toEqual([11, 2, 12]);
});
