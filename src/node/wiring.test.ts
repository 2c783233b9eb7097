import { expect, test } from 'vitest';
import { ControlledEngine } from '../../test/support/fakes/controlled-engine.ts';
import { encodedRecordOf } from '../../test/support/services/record-cache.ts';
import { keyOf, wiredNode } from '../../test/support/services/wired-node.ts';
import { WrongLayoutError } from '../core/layout/wrong-layout.ts';

test('rejects a record that was waiting while the cluster map changed', async () => {
  const { layout, store, records } = await wiredNode();
  const { epochs } = store.identity;
  while (epochs.epochsLeft > 0) epochs.nextEpoch();
  const how = { sync: true, restoreCorrupt: false, mapVersion: 1 };
  const merged = records.merge(keyOf('k'), encodedRecordOf(1), how);
  layout.holdCalls(2);
  await expect(merged).rejects.toThrow(WrongLayoutError);
  await store.close();
});

test('gives up a corrupt record only after that same record was found lost twice', async () => {
  const engine = new ControlledEngine();
  const { config, store, records, lostRecords } = await wiredNode({ engine });
  const place = records.place(keyOf('k'));
  const how = { sync: true, restoreCorrupt: true, mapVersion: 1 };
  const write = () => records.merge(place.recordKey, encodedRecordOf(1), how);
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
