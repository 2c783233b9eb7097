/** How this node keeps the clocks of its records short. Part of the composition root. */

import type { Config } from '../../config/config.ts';
import { EpochClosing } from '../../repair/epoch-closing.ts';
import type { PlacedRecords } from '../../replica/placed-records.ts';
import type { Replica } from '../../replica/replica.ts';
import type { DataStore } from '../../storage/data-store.ts';
import { EngineError } from '../../storage/engine.ts';
import type { Foundation } from '../foundation.ts';
import type { NodeOverrides } from '../node-overrides.ts';

/** A clock with 16 entries takes some 170 bytes of each context. */
const longClock = 16;

export function wireEpochClosing(
  { layout }: Foundation,
  { identity, hints }: DataStore,
  config: Config,
  { epochClosing }: Pick<NodeOverrides, 'epochClosing'>,
): EpochClosing {
  return new EpochClosing(
    {
      self: layout.self.id,
      others: () => layout.others,
      ownersChange: () => layout.step !== undefined,
      lost: () => layout.map.lost,
      ownStore: () => ({
        replica: identity.epochs.replica,
        newestEpoch: identity.epochs.newest.epoch,
        keepsHints: hints.bytes > 0,
      }),
      runningMs: () => identity.running.now(),
      writableFormat: () => identity.writtenFormat,
    },
    epochClosing ?? { graceMs: config.tombstones.graceMs, longClock },
  );
}

/** Closes the epochs of a record that was read from the disk. This shortens the clocks of keys that nobody writes any more. */
export function closeWhenRead(
  { layout, log }: Foundation,
  parts: {
    readonly closing: EpochClosing;
    readonly replica: Replica;
    readonly records: () => PlacedRecords;
  },
): (recordKey: Uint8Array, record: Uint8Array) => void {
  return (recordKey, record) => {
    // While a newer map is being stored, records of deleted buckets are dropped, and nothing may be written.
    if (!parts.closing.hasLongClock(record) || layout.serving === 0) return;
    // A record of another owner, which a deleted bucket may have left here, is not compared with any peer.
    if (layout.replicasOf(recordKey)?.includes(layout.self.id) !== true) return;
    parts.replica.closeEpochs(parts.records().place(recordKey)).catch((error: unknown) => {
      // A failed store has told its own listeners.
      if (!(error instanceof EngineError)) log.error({ error }, 'epochs could not be closed');
    });
  };
}
