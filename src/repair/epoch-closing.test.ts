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
    epochs: { replica: 1, newest: { epoch: 1 } },
    running: { now: () => this.nowMs },
  };
  nowMs = 0;
  readonly closing = new EpochClosing(
    {
      layout: this.layout,
      identity: this.identity,
      hints: { bytes: 0 },
    } as unknown as EpochClosingDependencies,
    { graceMs: 10, longClock: 3 },
  );

  /** Runs enough exchanges to complete all steps. */
  compare(): void {
    for (let times = 0; times < 12; times++) {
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
