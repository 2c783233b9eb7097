/**
 * Connects hinted hand-off with the other services: hints that this node keeps, hints that others keep, and their delivery. Part
 * of the composition root.
 */

import type { Config } from '../../config/config.ts';
import type { Coordinator } from '../../coordinator/coordinator.ts';
import type { HintedWrites } from '../../coordinator/hinted-write.ts';
import type { MergeResponse, ReplicaClient } from '../../coordinator/replica-client.ts';
import { coordinatingReplicasOf } from '../../core/causality/record.ts';
import { decodeRecord } from '../../core/causality/record-codec.ts';
import { isSettled } from '../../core/cluster-map/settled-stores.ts';
import type { NodeId } from '../../core/identity.ts';
import { crc32 } from '../../env/crc32.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';
import type { Peers } from '../../membership/peers.ts';
import { hintCalls } from '../../repair/hints/hint-calls.ts';
import { type DroppedHint, HintKeeper } from '../../repair/hints/hint-keeper.ts';
import { type HintDelivery, HintReplay } from '../../repair/hints/hint-replay.ts';
import { HintTransfer } from '../../repair/hints/hint-transfer.ts';
import { HintedWriter } from '../../repair/hints/hinted-write.ts';
import type { HintStore } from '../../storage/stores/hint-store.ts';
import type { Foundation } from '../foundation.ts';
import { replicaClients } from '../replica-clients.ts';
import { hintLateMs } from './wire-dropped-buckets.ts';
import type { ReplicaParts } from './wire-replica.ts';

/** Bytes of hints that nobody waits for and that are not on the disk yet. */
const bytesWaitingMax = 64 * 1024 * 1024;
const replayOptions = { intervalMs: 500, inFlightMax: 32, bytesInFlightMax: 8 * 1024 * 1024 };
/** The time for one hint. A disk may be slow. If a target has not answered by then, the next look tries again. */
const timeoutMs = 5_000;

/** Where hints are kept: for writes that miss a home, and for nodes that ask this one to stand in. */
export interface KeptHints {
  readonly writes: HintedWrites;
  readonly calls: ReturnType<typeof hintCalls>;
}

export function keepHints(
  { env, log, metrics, layout }: Foundation,
  { store, identity, clock }: Pick<ReplicaParts, 'store' | 'identity' | 'clock'>,
  peers: Peers,
  config: Config,
): KeptHints {
  const { hints } = store;
  const onUnexpected = (error: unknown): void => log.error({ error }, 'a hint could not be kept');
  const markOf = (node: NodeId): number => peers.storedMarkOf(node);
  const wallMicros = (): number => env.clock.wallMicros();
  const writer = new HintedWriter(
    { identity, clock, wallMicros, hints, markOf, isLeaving: () => isLeaving(layout) },
    { recordBytesMax: config.limits.recordBytesMax, membersMax: config.dataTypes.membersMax },
  );
  const onDropped = (target: NodeId, why: DroppedHint): void => metrics.hintsDropped(target, why).add();
  const keeper = new HintKeeper(
    { hints, markOf, isLeaving: () => isLeaving(layout), onDropped, onUnexpected },
    { bytesWaitingMax },
  );
  return {
    writes: {
      write: (...call) => writer.write(...call),
      missed: (...call) => keeper.missed(...call),
      markOf,
    },
    calls: hintCalls({
      self: layout.self.id,
      keeper,
      buckets: layout.buckets,
      isMember: (node) => layout.isMember(node),
    }),
  };
}

/** What hands hints over to the nodes that own their keys now. */
export function replayHints(
  { env, log, metrics, layout, background }: Foundation,
  parts: {
    readonly hints: HintStore;
    readonly peers: Peers;
    /** This node's own replica, for hints of keys that it owns now. */
    readonly local: ReplicaClient;
    readonly coordinator: Pick<Coordinator, 'repairLater'>;
  },
  config: Config,
): HintReplay {
  const { hints, peers, local, coordinator } = parts;
  const clientOf = replicaClients(layout, local, (node) => peers.background(node));
  const replay = new HintReplay(
    {
      hints,
      env,
      isMember: (node) => layout.isMember(node),
      isUp: (node) => peers.isUp(node),
      isLost: (node) => lostMembers(layout).includes(node),
      replicasOf: (recordKey) => receiversOf(layout, recordKey),
      mapNumber: () => layout.version,
      markOf: (node) => peers.storedMarkOf(node),
      isSettled: (record) =>
        coordinatingReplicasOf(decodeRecord(record, crc32)).some((coordinatingReplica) =>
          isSettled(layout.map.settled, coordinatingReplica),
        ),
      deliver: (target, { recordKey, record, receiverMark }, mapNumber) =>
        new Promise((resolve) => {
          const options = { origin: 'hint', sync: true, receiverMark } as const;
          const done = (response: MergeResponse): void => resolve(hintDelivery(response));
          if (layout.isMember(target))
            clientOf(target).merge(recordKey, record, options, timeoutMs, done, mapNumber);
          else resolve('unreachable');
        }),
      throttle: background.throttle('urgent'),
      onReplayed: (target, count) => {
        metrics.hintsReplayed(target).add(count);
        log.info({ peer: target, count }, `handed ${count} hints over to ${target}`);
      },
      onRejected: (recordKey) => {
        const bucket = layout.bucketOf(recordKey);
        if (bucket !== undefined) coordinator.repairLater(bucket, recordKey);
      },
      onDropped: (target, why) => metrics.hintsDropped(target, why).add(),
      onCountedDropped: (target, count) =>
        log.warn(
          { peer: target, count },
          `${count} hints for ${target} that writes had counted were dropped: if no other node has these writes, they are lost`,
        ),
      onError: (error) => log.error({ error }, 'hints could not be handed over'),
    },
    {
      ...replayOptions,
      bytesPerSecond: config.hints.replayBytesPerSecond,
      ageMsMax: config.hints.ageMsMax,
      writesEndMs: config.timeouts.requestMsMax + hintLateMs,
    },
  );
  layout.onChange(() => replay.layoutChanged());
  return replay;
}

/** Which hints a change of owners has to wait for. When it asks is decided in `wire-reconfiguration.ts`. */
export function awaitHints(
  { env, log, layout }: Foundation,
  { hints, replay }: { readonly hints: HintStore; readonly replay: HintReplay },
): HintTransfer {
  const transfer = new HintTransfer({
    hints,
    replay,
    isDue: (recordKey) => {
      const owners = layout.ownersOfKey(recordKey);
      if (owners === undefined) return false;
      if (layout.step === 'tidy') return isLeaving(layout);
      return owners.groups.length > 1 || owners.learners.length > 0;
    },
    isDueLater: () => isLeaving(layout),
    wallMicros: () => env.clock.wallMicros(),
    onGivenUp: (target) =>
      log.warn(
        { peer: target },
        `hints for ${target} that writes had counted are refused, and the change of members does not wait for them any longer: if no other ` +
          'node has these writes, they are lost',
      ),
  });
  layout.onChange(() => transfer.layoutChanged());
  return transfer;
}

/** Whether this node no longer owns anything and ends with the change that is under way. */
function isLeaving({ self, map }: ClusterLayout): boolean {
  return !map.present.members.some(({ id }) => id === self.id) && map.change?.step === 'tidy';
}

/**
 * Members that were declared lost and whose hints go to others. Under `tidy`, a lost node that is still an owner has yet to be
 * replaced. Its hints wait for the next owner, because until then they count as copies that a client was told of. Only a node
 * that leaves cannot keep them.
 */
function lostMembers(layout: ClusterLayout): readonly NodeId[] {
  if (layout.step === 'tidy' && !isLeaving(layout)) return [];
  return layout.map.change?.without ?? [];
}

/**
 * Who gets a hint. Hints for a lost member go to the other owners and to the next ones, so that there are as many copies as the
 * client was told.
 */
function receiversOf(layout: ClusterLayout, recordKey: Uint8Array): readonly NodeId[] | undefined {
  const owners = layout.ownersOfKey(recordKey);
  if (owners === undefined) return undefined;
  const { homes: replicas, learners } = owners;
  const lost = lostMembers(layout);
  if (lost.length === 0) return replicas;
  const living = [...replicas, ...learners].filter((replica) => !lost.includes(replica));
  return living.length === 0 ? replicas : living;
}

function hintDelivery(response: MergeResponse): HintDelivery {
  if (response.kind === 'merged') return response.synced ? 'confirmed' : 'refused';
  const { reason } = response;
  if (reason === 'outdated') return 'outdated';
  return reason === 'refused' || reason === 'record-damaged' ? 'refused' : 'unreachable';
}
