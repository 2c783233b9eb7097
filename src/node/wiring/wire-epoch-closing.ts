/** Sets up vector clock compaction. */

import type { Config } from '../../config/config.ts';
import { EpochClosing, longClock } from '../../repair/epoch-closing.ts';
import type { PlacedRecords } from '../../replica/placed-records.ts';
import type { Replica } from '../../replica/replica.ts';
import type { DataStore } from '../../storage/data-store.ts';
import { logFailure } from '../../storage/log-failure.ts';
import type { Foundation } from '../foundation.ts';
import type { NodeOverrides } from '../node-overrides.ts';

export function wireEpochClosing(
  { layout }: Foundation,
  { identity, hints }: DataStore,
  { tombstones: { graceMs } }: Config,
  { epochClosing }: Pick<NodeOverrides, 'epochClosing'>,
): EpochClosing {
  return new EpochClosing({ layout, identity, hints }, epochClosing ?? { graceMs, longClock });
}

export function closeWhenRead(
  { log }: Foundation,
  { closing, replica, records }: { closing: EpochClosing; replica: Replica; records: () => PlacedRecords },
): (recordKey: Uint8Array, record: Uint8Array) => void {
  const onError = logFailure(log, 'vector clock compaction');
  return (key, record) => {
    if (closing.shouldClose(key, record)) replica.closeEpochs(records().place(key)).catch(onError);
  };
}
