import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { ControlledEngine } from '../../test/support/fakes/controlled-engine.ts';
import { keyOf, openStore as openHints, written } from '../../test/support/services/hinting-node.ts';
import { parseConfig } from '../config/parse-config.ts';
import { encodeRecord } from '../core/causality/record-codec.ts';
import { WrongLayoutError } from '../core/layout/wrong-layout.ts';
import { wireNode } from './wiring.ts';

const { config } = parseConfig({
  flags: [
    { path: 'node', value: 'n1', name: 'node' },
    { path: 'members', value: [{ id: 'n1', host: '127.0.0.1' }], name: 'members' },
    { path: 'cluster.partitions', value: '64', name: 'partitions' },
    { path: 'storage.engine', value: 'memory', name: 'engine' },
  ],
  environment: {},
});

test('rejects a record that was waiting while the cluster map changed', async () => {
  const { layout, store, records } = await wireNode(config, {});
  const { record } = written(await (await openHints()).write('k', 'v'));
  const { epochs } = store.identity;
  while (epochs.epochsLeft > 0) epochs.nextEpoch();
  const how = { sync: true, restoreCorrupt: false, mapVersion: 1 };
  const merged = records.merge(keyOf('k'), encodeRecord(record, crc32), how);
  layout.holdCalls(2);
  await expect(merged).rejects.toThrow(WrongLayoutError);
  await store.close();
});

test('gives up a corrupt record only after that same record was found lost twice', async () => {
  const engine = new ControlledEngine();
  const { store, records, lostRecords } = await wireNode(config, { openEngine: async () => engine });
  const { record } = written(await (await openHints()).write('k', 'v'));
  const place = records.place(keyOf('k'));
  const how = { sync: true, restoreCorrupt: true, mapVersion: 1 };
  const write = () => records.merge(place.recordKey, encodeRecord(record, crc32), how);
  const rot = () =>
    engine.replace({ from: Uint8Array.of(1), to: Uint8Array.of(2) }, () => Buffer.from('rot'));
  const { running } = store.identity;
  const findLostAfterGrace = async () => {
    running.atLeast(running.now() + config.tombstones.graceMs);
    await lostRecords.lost(place);
    await store.flush();
    return records.readStored(place.recordKey).kind;
  };
  await write();
  await rot();
  expect(await findLostAfterGrace()).toBe('corrupt');
  await write();
  await rot();
  expect(await findLostAfterGrace()).toBe('corrupt');
  expect(await findLostAfterGrace()).toBe('absent');
  await store.close();
});
