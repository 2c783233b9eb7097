import { expect, test } from 'vitest';
import { ControlledEngine } from '../../test/support/fakes/controlled-engine.ts';
import { wiredNode } from '../../test/support/services/wired-node.ts';
import { partitionId } from '../core/identity.ts';
import { EngineError, type EngineOperation } from './engine.ts';

/** Tracks which writes are durable, and lets a test intervene while the store is closing. */
class WatchedEngine extends ControlledEngine {
  /** The writes that a power failure would lose. */
  unsynced = 0;
  readonly steps: string[] = [];
  afterStep: () => void = () => {};

  override async write(
    operations: readonly EngineOperation[],
    options: { readonly sync: boolean },
  ): Promise<void> {
    this.steps.push('write');
    this.afterStep();
    await super.write(operations, options);
    this.unsynced = options.sync ? 0 : this.unsynced + operations.length;
  }

  override async flush(): Promise<void> {
    this.steps.push('flush');
    const unsynced = this.unsynced;
    this.afterStep();
    await super.flush();
    // Writes that arrived during the flush may not be durable.
    this.unsynced -= unsynced;
  }

  override close(): Promise<void> {
    this.steps.push('close');
    this.afterStep();
    // Stay open so that the test can inspect the contents.
    return Promise.resolve();
  }
}

const recordKey = Buffer.from('default\0k');
const buffered = { sync: false };

const open = async (engine: WatchedEngine) => (await wiredNode({ engine })).store;

test('writes that race with close are durable before the clean shutdown is recorded', async () => {
  const steps = ['write', 'flush', 'write', 'close'];
  for (let moment = 1; moment <= steps.length; moment++) {
    const engine = new WatchedEngine();
    const store = await open(engine);
    const failures: EngineError[] = [];
    store.onFailure((error) => failures.push(error));
    const queued = store.records.write(partitionId(1), recordKey, Buffer.from('queued'), buffered);
    const late: Promise<string>[] = [];
    engine.afterStep = () => {
      if (engine.steps.length !== moment) return;
      const write = store.records.write(partitionId(2), recordKey, Buffer.from('late'), buffered);
      late.push(
        write.then(
          () => 'acknowledged',
          (error: EngineError) => error.code,
        ),
      );
    };
    engine.steps.length = 0;
    await store.close();
    await queued;
    expect(store.records.read(partitionId(1), recordKey).kind).toBe('found');
    expect([moment, ...(await Promise.all(late))]).toEqual([moment, 'closed']);
    expect(engine.unsynced).toBe(0);
    expect(engine.steps).toEqual(steps);
    expect(store.records.read(partitionId(2), recordKey).kind).toBe('absent');
    // A normal shutdown must not be reported as a failure.
    expect(failures).toEqual([]);
  }
});

test('a failed store does not record a clean shutdown', async () => {
  const engine = new WatchedEngine();
  const store = await open(engine);
  const write = store.records.write(partitionId(1), recordKey, Buffer.from('x'), buffered);
  engine.failure = new EngineError('io-error', 'the disk is broken');
  engine.steps.length = 0;
  await Promise.all([store.close(), expect(write).rejects.toMatchObject({ code: 'io-error' })]);
  expect(engine.steps).toEqual(['write', 'close']);
  expect(store.failure?.code).toBe('io-error');
});

test('a retired store records the reason before it closes', async () => {
  const engine = new WatchedEngine();
  const store = await open(engine);
  engine.hold();
  const retired = store.identity.retire(new EngineError('set-back', 'rolled back'));
  engine.steps.length = 0;
  const closed = store.close();
  for (let turn = 0; turn < 100; turn++) await Promise.resolve();
  expect(engine.steps).toEqual([]);
  engine.release();
  await Promise.all([retired, closed]);
  expect(engine.steps).toEqual(['close']);
  expect((await open(engine)).identity.formerReplicaId).toBe(store.identity.replicaId);
});
