import type { Config } from '../../config/config.ts';
import { Coordinator } from '../../coordinator/coordinator.ts';
import type { HintedWrites } from '../../coordinator/hinted-write.ts';
import type { LocalReplica } from '../../coordinator/local-replica.ts';
import { RegionRelay } from '../../coordinator/region-relay.ts';
import { RelaySender } from '../../coordinator/relay-sender.ts';
import type { DiskLevels } from '../../core/disk-reserve.ts';
import type { Peers } from '../../membership/peers.ts';
import { SiblingAlarm } from '../../observe/sibling-alarm.ts';
import type { Foundation } from '../foundation.ts';
import { replicaClients } from '../replica-clients.ts';
import type { ReplicaParts } from './wire-replica.ts';
import type { Tombstones } from './wire-tombstones.ts';

/** The maximum number of keys that can wait for a repair. */
const repairsMax = 10_000;

export function wireCoordinator(
  { env, log, metrics, layout, keyHash64, background }: Foundation,
  parts: {
    readonly replica: ReplicaParts;
    readonly tombstones: Tombstones;
    readonly peers: Peers;
    readonly hints: HintedWrites;
    readonly local: LocalReplica;
    readonly disks: DiskLevels;
  },
  config: Config,
): Coordinator {
  const { peers, tombstones, hints, local } = parts;
  const { replica, records } = parts.replica;
  const siblingAlarm = new SiblingAlarm({
    monotonicMs: () => env.clock.monotonicMs(),
    count: (bucket) => metrics.manySiblings(bucket).add(),
    warn: (fields, message) => log.warn(fields, message),
  });
  return new Coordinator(
    {
      self: layout.self.id,
      env,
      hash64: keyHash64,
      layout,
      clientOf: replicaClients(layout, local, (node) => peers.link(node)),
      replica,
      hints,
      relays: new RelaySender({ env, peers, metrics: metrics.wan }),
      health: peers,
      disks: parts.disks,
      slow: peers.slow,
      disk: parts.replica.store.load,
      onBypass: () => metrics.slowDiskWrites.add(),
      metrics,
      siblingAlarm,
      repairThrottle: background.throttle('urgent'),
      discardCorrupt: (recordKey) => tombstones.discardCorrupt(records.place(recordKey)),
    },
    { ...config.reads, repairsMax },
  );
}

export function wireRelay(
  { env: { clock }, layout }: Foundation,
  { records }: ReplicaParts,
  { peers, hints, coordinator }: { peers: Peers; hints: HintedWrites; coordinator: Coordinator },
): RegionRelay {
  return new RegionRelay({
    clock,
    layout,
    records,
    peers,
    hints,
    repairLater: (bucket, recordKey) => coordinator.repairLater(bucket, recordKey),
  });
}
