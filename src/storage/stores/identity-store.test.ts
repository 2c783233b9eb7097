import { crc32 } from 'node:zlib';
import { beforeEach, describe, expect, test, vi } from 'vitest';
import { ControlledEngine } from '../../../test/support/fakes/controlled-engine.ts';
import { FakeEnv } from '../../../test/support/fakes/fake-env.ts';
import { durableEpochStep } from '../../core/causality/clocks.ts';
import { newestFormat } from '../../core/format-numbers.ts';
import { nextReplicaId, nodeId, partitionId, storeOf } from '../../core/identity.ts';
import { systemEnv } from '../../env/system-env.ts';
import { EngineError, type StorageEngine } from '../engine.ts';
import { openMemoryEngine } from '../engines/memory.ts';
import { number64 } from '../number64.ts';
import { sealValue } from '../value-envelope.ts';
import { IdentityError, type IdentityOptions, put } from './identity-format.ts';
import type { IdentityStore } from './identity-store.ts';
import { openIdentityStore } from './open-identity-store.ts';
import { RecordStore } from './record-store.ts';

const env = systemEnv();
const options: IdentityOptions = {
  clusterId: 'blue',
  nodeId: nodeId('n1'),
  partitionCount: 4096,
  path: '/data/n1',
};
const everything = { from: Uint8Array.of(0), to: Uint8Array.of(0xff) };

let engine: StorageEngine;
beforeEach(() => {
  engine = openMemoryEngine();
});

/** Reopens the same engine, as after a restart. */
function open(
  changes: Partial<IdentityOptions> = {},
  subject: StorageEngine = engine,
): Promise<IdentityStore> {
  return openIdentityStore({ engine: subject, crc32, env }, { ...options, ...changes });
}

describe('identity', () => {
  test('an empty store gets a replica ID and keeps it', async () => {
    const first = await open();
    expect(first.replicaId).toBeGreaterThan(0);
    expect((await open()).replicaId).toBe(first.replicaId);
    expect((await open({}, openMemoryEngine())).replicaId).not.toBe(first.replicaId);
  });

  test.each([
    [
      'other-cluster',
      { clusterId: 'green' },
      'belongs to cluster blue, but this node is configured for cluster green',
    ],
    ['other-node', { nodeId: nodeId('n2') }, 'belongs to node n1, but this node is configured for node n2'],
    [
      'other-partition-count',
      { partitionCount: 64 },
      'partition count 4096, but this node is configured for partition count 64',
    ],
  ] as const)('rejects %s and reports both values', async (code, changes, message) => {
    await open();
    const error = await open(changes).catch((reason: unknown) => reason);
    expect(error).toBeInstanceOf(IdentityError);
    expect(error).toMatchObject({ code, message: expect.stringContaining(message) });
    expect(String(error)).toContain('/data/n1');
    await open();
  });

  test('a copy joins a separate cluster once, with a new replica ID and without its votes', async () => {
    const original = await open();
    await original.saveMapVotes('[]');
    await expect(open({ clusterId: 'green' })).rejects.toThrow('--set storage.copy_of=blue');
    await expect(open({ clusterId: 'green', copyOf: 'red' })).rejects.toThrow('belongs to cluster blue');

    const copy = await open({ clusterId: 'green', copyOf: 'blue' });
    expect(copy.replicaId).not.toBe(original.replicaId);
    const restarted = await open({ clusterId: 'green', copyOf: 'blue' });
    expect([restarted.replicaId, restarted.mapVotes]).toEqual([copy.replicaId, undefined]);
    await expect(open()).rejects.toThrow('belongs to cluster green');
  });

  test('rejects a newer format with advice', async () => {
    await open();
    const key = Buffer.from('\0format', 'latin1');
    await engine.write(
      [
        {
          kind: 'put',
          key,
          value: sealValue(crc32, key, Uint8Array.of(0, 0, 0, 0, 0, 0, 0, newestFormat + 1)),
        },
      ],
      { sync: true },
    );
    await expect(open()).rejects.toMatchObject({
      code: 'newer-format',
      message: expect.stringContaining(`format ${newestFormat + 1}`),
    });
  });

  test('rejects records without an identity', async () => {
    await new RecordStore({ engine, crc32, env }).write(partitionId(5), Buffer.from('k'), Buffer.from('r'), {
      sync: true,
    });
    await expect(open()).rejects.toMatchObject({
      code: 'records-without-identity',
      message: expect.stringContaining('empty data directory'),
    });
  });

  test('a corrupt or missing value is fatal and never leads to a new identity', async () => {
    await open();
    const stored: [Uint8Array, Uint8Array][] = [];
    for await (const [key, value] of engine.entries(everything)) stored.push([key, value]);
    expect(stored).toHaveLength(13);
    for (const [key, value] of stored) {
      for (let byte = 0; byte < value.length; byte++) {
        const flipped = value.slice();
        flipped[byte] = (flipped[byte] as number) ^ 0x10;
        await engine.write([{ kind: 'put', key, value: flipped }], { sync: true });
        await expect(open()).rejects.toMatchObject({ code: 'damaged' });
      }
      await engine.write([{ kind: 'delete', key }], { sync: true });
      // These entries are optional.
      const isOptional = ['\0epoch-replica', '\0epoch-durable', '\0written-format'].includes(
        Buffer.from(key).toString('latin1'),
      );
      if (!isOptional) await expect(open()).rejects.toMatchObject({ code: 'damaged' });
      await engine.write([{ kind: 'put', key, value }], { sync: true });
    }
    await open();
  });
});

describe('epochs', () => {
  test('never issues an epoch twice, however a run ends', async () => {
    const seen = new Set<number>();
    for (let run = 0; run < 4; run++) {
      const identity = await open();
      for (let i = 0; i < 25_000; i++) {
        await identity.epochs.ensureEpochs();
        seen.add(identity.epochs.nextEpoch());
      }
      if (run % 2 === 0) await identity.endCleanly();
    }
    expect(seen.size).toBe(100_000);
    expect(Math.min(...seen)).toBe(1);
  });

  test('stores a lease before issuing any of its epochs', async () => {
    const identity = await open();
    const taken: number[] = [];
    for (let i = 0; i < 12_000; i++) {
      await identity.epochs.ensureEpochs();
      taken.push(identity.epochs.nextEpoch());
      if (i % 1000 === 0) {
        // Simulate a crash now. The next run must start above every issued epoch.
        const copy = openMemoryEngine();
        for await (const [key, value] of engine.entries(everything)) {
          await copy.write([{ kind: 'put', key, value }], { sync: true });
        }
        expect((await open({}, copy)).epochs.nextEpoch()).toBeGreaterThan(Math.max(...taken));
      }
    }
  });

  test('never issues an epoch twice with a lease size of one', async () => {
    const rare = new FakeEnv();
    rare.rarePaths.add('epoch-lease-of-one');
    const lazy = { ...env, rarePath: rare.rarePath };
    const taken: number[] = [];
    for (let run = 0; run < 3; run++) {
      const identity = await openIdentityStore({ engine, crc32, env: lazy }, options);
      for (let i = 0; i < 20; i++) {
        while (identity.epochs.epochsLeft <= 0) await identity.epochs.ensureEpochs();
        expect(identity.epochs.epochsLeft).toBe(1);
        taken.push(identity.epochs.nextEpoch());
      }
    }
    expect(new Set(taken).size).toBe(60);
    expect(Math.max(...taken)).toBeLessThan(100);
  });

  test('throws if no epoch is left, and renews the lease automatically', async () => {
    const identity = await open();
    expect(identity.epochs.epochsLeft).toBe(10_000);
    let last = 0;
    while (identity.epochs.epochsLeft > 0) last = identity.epochs.nextEpoch();
    expect(() => identity.epochs.nextEpoch()).toThrow('leased');
    await identity.epochs.ensureEpochs();
    expect(identity.epochs.nextEpoch()).toBe(last + 1);
  });

  /** Advances the lease as if the store had been in use for years. */
  async function leasedUpTo(lease: number, name = 'epoch-lease'): Promise<void> {
    const key = Buffer.from(`\0${name}`, 'latin1');
    const payload = Buffer.alloc(8);
    payload.writeBigUInt64BE(BigInt(lease));
    await engine.write([{ kind: 'put', key, value: sealValue(crc32, key, payload) }], { sync: true });
  }

  test('switches to another ID in its dots after using 2^32 epochs', async () => {
    const { replicaId } = await open();
    await leasedUpTo(0xffff_fff0);
    const second = await open();
    expect(second.replicaId).toBe(replicaId);
    expect(second.formerReplicaId).toBeUndefined();
    expect(second.epochs.replica).not.toBe(replicaId);
    expect(storeOf(second.epochs.replica)).toBe(storeOf(replicaId));
    expect(second.epochs.nextEpoch()).toBe(1);
    await second.endCleanly();
    const third = await open();
    expect(third.epochs.replica).toBe(second.epochs.replica);
    expect(third.epochs.nextEpoch()).toBeGreaterThan(1);
  });

  test('cycles through 1,024 IDs and never returns to the first', async () => {
    const { replicaId } = await open();
    const ids = new Set<number>();
    for (let id = replicaId; !ids.has(id); id = nextReplicaId(id)) ids.add(id);
    expect(ids.size).toBe(1_024);
    await leasedUpTo(0xffff_fff0);
    await leasedUpTo([...ids].at(-1) ?? 0, 'epoch-replica');
    await expect(open()).rejects.toThrow('restart the node with an empty data directory');
  });

  test('never reuses an actor if the epochs run out at runtime, even across a crash', async () => {
    await open();
    // Leave room for the initial lease and one more.
    await leasedUpTo(0xffff_ffff - 25_000);
    const identity = await open();
    const before = identity.epochs.replica;
    const names = new Set<string>();
    let greatest = 0;
    for (let i = 0; i < 40_000; i++) {
      await identity.epochs.ensureEpochs();
      const { replica } = identity.epochs;
      const epoch = identity.epochs.nextEpoch();
      greatest = Math.max(greatest, epoch);
      names.add(`${replica}:${epoch}`);
      if (i % 2_000 !== 0) continue;
      const copy = openMemoryEngine();
      for await (const [key, value] of engine.entries(everything)) {
        await copy.write([{ kind: 'put', key, value }], { sync: true });
      }
      const { epochs } = await open({}, copy);
      expect(names.has(`${epochs.replica}:${epochs.nextEpoch()}`)).toBe(false);
      expect(epochs.epochFloor).toBe(0);
    }
    expect(names.size).toBe(40_000);
    expect(greatest).toBeLessThan(2 ** 32);
    expect(identity.epochs.replica).not.toBe(before);
  });
});

describe('the epoch floor', () => {
  test('stays 0 after a clean shutdown, or an unclean one without buffered dots', async () => {
    const first = await open();
    await first.markBufferedDots();
    await first.endCleanly();
    expect((await open()).epochs.epochFloor).toBe(0);
    expect((await open()).epochs.epochFloor).toBe(0);
  });

  test('rises permanently above all used epochs after an unclean shutdown with buffered dots', async () => {
    const first = await open();
    const used = Array.from({ length: 5000 }, () => first.epochs.nextEpoch());
    await first.markBufferedDots();
    const second = await open();
    expect(second.epochs.epochFloor).toBeGreaterThan(Math.max(...used));
    expect(second.epochs.nextEpoch()).toBeGreaterThanOrEqual(second.epochs.epochFloor);
    // The first run's actors stay retired, although the second run had no buffered writes.
    const third = await open();
    expect(third.epochs.epochFloor).toBe(second.epochs.epochFloor);
    await third.endCleanly();
    expect((await open()).epochs.epochFloor).toBe(second.epochs.epochFloor);
  });

  test('rises above all used epochs on request, even during a lease renewal', async () => {
    const first = await open();
    const used = Array.from({ length: 8_500 }, () => first.epochs.nextEpoch());
    const raised = first.epochs.raiseFloor();
    const meanwhile = first.epochs.nextEpoch();
    await raised;
    const { epochFloor } = first.epochs;
    expect(epochFloor).toBeGreaterThan(Math.max(...used));
    expect(epochFloor).toBeLessThanOrEqual(meanwhile + 1);
    expect(new Set([...used, meanwhile]).has(first.epochs.nextEpoch())).toBe(false);
    await first.endCleanly();
    const second = await open();
    expect(second.epochs.epochFloor).toBe(epochFloor);
    expect(second.epochs.nextEpoch()).toBeGreaterThan(meanwhile);
  });

  test('rises when the engine lost the tail of its log, except for durable epochs', async () => {
    const first = await open();
    const used = first.epochs.nextEpoch();
    await first.endCleanly();
    const shortened = Object.assign(Object.create(engine) as StorageEngine, {
      tailDropped: true,
      get: engine.get.bind(engine),
      write: engine.write.bind(engine),
      entries: engine.entries.bind(engine),
      flush: engine.flush.bind(engine),
    });
    const { epochFloor, durableFloor } = (await open({}, shortened)).epochs;
    expect([epochFloor > used, durableFloor]).toEqual([true, first.epochs.durableFloor]);
  });

  test('a durable epoch survives a crash, but not a raised floor', async () => {
    const first = await open();
    const ordinary = Array.from({ length: 100 }, () => first.epochs.nextEpoch());
    const durable = first.epochs.nextEpoch(true);
    expect([...ordinary, durable].filter((epoch) => epoch % durableEpochStep === 0)).toEqual([durable]);
    await first.markBufferedDots();
    const flush = vi.spyOn(engine, 'flush');
    const second = await open();
    expect(flush).toHaveBeenCalledOnce();
    expect(second.epochs.epochFloor).toBeGreaterThan(durable);
    expect(second.epochs.durableFloor).toBeLessThanOrEqual(durable);
    await second.epochs.raiseFloor();
    expect((await open()).epochs.durableFloor).toBeGreaterThan(durable);
  });

  test.for(['epoch-lease', 'epoch-floor'] as const)(
    'durable epochs end if another program writes %s',
    async (name) => {
      const durable = (await open()).epochs.nextEpoch(true);
      await engine.write([put(crc32, name, number64(10_002))], { sync: true });
      expect((await open()).epochs.durableFloor).toBeGreaterThan(durable);
    },
  );

  test('records buffered dots with one synced write per run', async () => {
    const syncs: boolean[] = [];
    const counting = Object.assign(Object.create(engine) as StorageEngine, {
      write: (...call: Parameters<StorageEngine['write']>) => {
        syncs.push(call[1].sync);
        return engine.write(...call);
      },
      entries: engine.entries.bind(engine),
    });
    const identity = await open({}, counting);
    syncs.length = 0;
    await Promise.all(Array.from({ length: 10 }, () => identity.markBufferedDots()));
    await identity.markBufferedDots();
    expect(syncs).toEqual([true]);
  });
});

test('the clock watermark persists across runs and never decreases', async () => {
  const first = await open();
  expect(first.highWaterMicros).toBe(0);
  await first.saveHighWater(1_800_000_000_123_456);
  await first.saveHighWater(1_700_000_000_000_000);
  expect(first.highWaterMicros).toBe(1_800_000_000_123_456);
  expect((await open()).highWaterMicros).toBe(1_800_000_000_123_456);
});

describe('the directory marker', () => {
  /** Wraps the engine in a directory that has the markers `found` and creates `next`. */
  function marked(found: readonly string[], next: string, order: string[] = []): StorageEngine {
    return Object.assign(Object.create(engine) as StorageEngine, {
      get: engine.get.bind(engine),
      entries: engine.entries.bind(engine),
      write: (...call: Parameters<StorageEngine['write']>) => {
        order.push('write');
        return engine.write(...call);
      },
      mark: {
        found,
        location: undefined,
        make: async () => {
          order.push('make');
          return next;
        },
        settle: async () => {
          order.push('settle');
        },
      },
    });
  }

  test('keeps the replica ID if the marker matches', async () => {
    const order: string[] = [];
    const first = await open({}, marked([], 'a', order));
    expect(order).toEqual(['make', 'write', 'settle']);
    // A crash before the old marker is removed leaves both.
    const second = await open({}, marked(['other', 'a'], 'b'));
    expect([second.replicaId, second.formerReplicaId]).toEqual([first.replicaId, undefined]);
    expect((await open({}, marked(['b'], 'c'))).replicaId).toBe(first.replicaId);
  });

  test.each([[[]], [['b', 'c']]])(
    'finding %j instead leads to a new replica ID and higher epochs',
    async (found) => {
      const first = await open({}, marked([], 'a'));
      const epoch = first.epochs.nextEpoch();
      const second = await open({}, marked(found, 'd'));
      expect(second.formerReplicaId).toBe(first.replicaId);
      expect(second.replicaId).not.toBe(first.replicaId);
      expect(second.epochs.nextEpoch()).toBeGreaterThan(epoch);
      const third = await open({}, marked(['d'], 'e'));
      expect([third.replicaId, third.formerReplicaId]).toEqual([second.replicaId, undefined]);
    },
  );

  test('is adopted by a store without one, and ignored by an engine without one', async () => {
    const first = await open();
    expect((await open({}, marked([], 'a'))).replicaId).toBe(first.replicaId);
    expect((await open()).replicaId).toBe(first.replicaId);
  });

  test('is not trusted if its entry is corrupt', async () => {
    await open({}, marked([], 'a'));
    await engine.write([{ kind: 'put', key: Buffer.from('\0mark', 'latin1'), value: Uint8Array.of(1) }], {
      sync: true,
    });
    await expect(open({}, marked(['a'], 'b'))).rejects.toMatchObject({ code: 'damaged' });
  });
});

test('a rolled-back store rejects all operations and restarts as a new replica', async () => {
  const first = await open();
  const error = new EngineError('set-back', 'rolled back');
  await first.retire(error);
  await expect(first.saveHighWater(1_800_000_000_000_000)).rejects.toBe(error);
  expect([first.openedAtMark, first.storedMark]).toEqual([0, 0]);
  const second = await open();
  expect(second.formerReplicaId).toBe(first.replicaId);
  expect(second.replicaId).not.toBe(first.replicaId);
  expect((await open()).replicaId).toBe(second.replicaId);
});

test('storedMark reports the durable watermark, not a pending one', async () => {
  const slow = new ControlledEngine();
  const identity = await open({}, slow);
  slow.hold();
  const saving = identity.saveHighWater(5_000_000);
  expect([identity.highWaterMicros, identity.storedMark]).toEqual([5_000_000, 0]);
  slow.release();
  await saving;
  expect(identity.storedMark).toBe(5_000_000);
  expect((await open({}, slow)).openedAtMark).toBe(5_000_000);
});
