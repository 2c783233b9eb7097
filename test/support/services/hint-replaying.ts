/** Hint replay to fake replicas, driven step by step by the test. */

import { crc32 } from 'node:zlib';
import { mergeRecords, type VersionedRecord } from '../../../src/core/causality/record.ts';
import { decodeRecord } from '../../../src/core/causality/record-codec.ts';
import type { ClusterMap } from '../../../src/core/cluster-map/cluster-map.ts';
import type { NodeId } from '../../../src/core/identity.ts';
import type { HintDelivery } from '../../../src/repair/core/hint.ts';
import { HintReplay, type HintReplayOptions } from '../../../src/repair/hints/hint-replay.ts';
import { partial } from '../fakes/partial.ts';
import { a, b, placeKeys, type Store, valuesOf } from './hinting-node.ts';
import { adoptMap, replace } from './wired-node.ts';

/** A replica that accepts hints while it is up. */
export class Target {
  readonly records: Map<string, VersionedRecord> = new Map();
  up = true;
  response: HintDelivery = 'confirmed';
  deliveries = 0;
  /** The watermark sent with each hint. */
  readonly marks: number[] = [];
  before: (recordKey: Uint8Array) => Promise<void> = () => Promise.resolve();

  async take(recordKey: Uint8Array, bytes: Uint8Array): Promise<HintDelivery> {
    this.deliveries++;
    await this.before(recordKey);
    if (this.response === 'confirmed') {
      const name = Buffer.from(recordKey).toString();
      const held = this.records.get(name);
      const record = decodeRecord(bytes.slice(), crc32);
      this.records.set(name, held === undefined ? record : mergeRecords(held, record, 'siblings'));
    }
    return this.response;
  }

  values(name: string): readonly string[] {
    return valuesOf(this.records.get(`default\0${name}`));
  }
}

export interface Replaying {
  readonly replay: HintReplay;
  readonly rejected: string[];
  /** The bytes of background budget granted for each hint. */
  readonly granted: number[];
  readonly mapVersions: number[];
  /** Advances time by one replay interval and waits until nothing is in flight. */
  look(ms?: number): Promise<void>;
}

export function startReplay(
  store: Store,
  targets: Readonly<Record<string, Target>>,
  options: Partial<HintReplayOptions> & {
    readonly replicas?: readonly NodeId[] | undefined;
    readonly markOf?: () => number;
    readonly take?: () => Promise<void>;
    readonly settled?: ClusterMap['settled'];
    readonly lost?: readonly NodeId[];
    readonly remote?: readonly NodeId[];
  } = {},
): Replaying {
  const { markOf = () => 42, take, settled, lost = [], remote, ...bounds } = options;
  const granted: number[] = [];
  const rejected: string[] = [];
  const mapVersions: number[] = [];
  const change = { step: 'copy', other: store.layout.map.present, without: lost } as const;
  adoptMap(store, { change, ...(settled && { settled }) });
  placeKeys(store, 'replicas' in options ? options.replicas : [a, b], remote);
  replace(store.layout, { isMember: (node) => node in targets });
  replace(store.peers, { isUp: (node) => targets[node]?.up ?? false, storedMarkOf: markOf });
  let running = 0;
  // The node's own replay has fixed limits, which would take thousands of hints to reach.
  const replay = new HintReplay(
    {
      ...store,
      throttle: {
        take: async (_keys, bytes) => {
          granted.push(bytes);
          await take?.();
        },
      },
      clientOf: (node) =>
        partial({
          merge: async (recordKey, record, { receiverMark = 0 }, _timeoutMs, done, mapVersion) => {
            const target = targets[node] as Target;
            running++;
            mapVersions.push(mapVersion);
            target.marks.push(receiverMark);
            const reason = await target.take(recordKey, record);
            running--;
            done(
              reason === 'confirmed'
                ? { kind: 'merged', changed: true, synced: true }
                : { kind: 'failed', reason: reason === 'unreachable' ? 'not-sent' : reason },
            );
          },
        }),
      coordinator: { repairLater: (_bucket, recordKey) => rejected.push(Buffer.from(recordKey).toString()) },
    },
    {
      intervalMs: 500,
      bytesPerSecond: 1e9,
      inFlightMax: 32,
      bytesInFlightMax: 1e6,
      ageMsMax: 3_600_000,
      writesEndMs: 15_000,
      ...bounds,
    },
  );
  replay.start();
  return {
    replay,
    rejected,
    granted,
    mapVersions,
    async look(ms = 500) {
      // A periodic task is skipped until its previous run has resolved, so the clock advances one interval at a time.
      for (let leftMs = ms; leftMs > 0; leftMs -= 500) {
        store.time.advance(Math.min(leftMs, 500));
        for (let turn = 0; turn < 10; turn++) await Promise.resolve();
      }
      for (let quiet = 0; quiet < 20; quiet = running === 0 ? quiet + 1 : 0) {
        await new Promise((resolve) => setImmediate(resolve));
      }
    },
  };
}
