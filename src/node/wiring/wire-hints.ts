import type { Config } from '../../config/config.ts';
import { planMemory } from '../../config/memory-budget.ts';
import type { HintedWrites } from '../../coordinator/hinted-write.ts';
import type { ReplicaClient } from '../../coordinator/replica-client.ts';
import type { Peers } from '../../membership/peers.ts';
import type { PeerCallHandlers } from '../../peer-link/served-calls.ts';
import { HintKeeper } from '../../repair/hints/hint-keeper.ts';
import { HintReplay, type HintReplayDependencies } from '../../repair/hints/hint-replay.ts';
import { HintedWriter } from '../../repair/hints/hinted-write.ts';
import type { Foundation } from '../foundation.ts';
import { replicaClients } from '../replica-clients.ts';
import type { ReplicaParts } from './wire-replica.ts';

/** How long past its deadline a write may still store a hint, for example after waiting for replica responses or for the disk. */
export const hintLateMs = 5_000;

const replayLimits = {
  intervalMs: 500,
  inFlightMax: 32,
  remoteInFlightMax: 1_024,
  bytesInFlightMax: 8 * 1024 * 1024,
};

export function keepHints(
  foundation: Foundation,
  { store, identity, clock }: Pick<ReplicaParts, 'store' | 'identity' | 'clock'>,
  peers: Peers,
  { limits, dataTypes, memory }: Config,
): { readonly writes: HintedWrites; readonly calls: Pick<PeerCallHandlers, 'keepHint'> } {
  const deps = { ...foundation, hints: store.hints, identity, clock, peers };
  const writer = new HintedWriter(deps, { ...limits, ...dataTypes });
  const keeper = new HintKeeper(deps, { bytesWaitingMax: planMemory(memory.budgetBytes).hintQueueBytes });
  return {
    writes: {
      write: (...call) => writer.write(...call),
      missed: (...call) => keeper.missed(...call),
      markOf: (node) => peers.storedMarkOf(node),
    },
    calls: { keepHint: (call) => keeper.keepHint(call) },
  };
}

export function replayHints(
  foundation: Foundation,
  parts: Pick<HintReplayDependencies, 'hints' | 'coordinator'> & { peers: Peers; local: ReplicaClient },
  { hints: { replayBytesPerSecond: bytesPerSecond, ageMsMax }, timeouts }: Config,
): HintReplay {
  const { layout, background } = foundation;
  const clientOf = replicaClients(layout, parts.local, (node) => parts.peers.background(node));
  return new HintReplay(
    { ...foundation, ...parts, clientOf, throttle: background.throttle('urgent') },
    { ...replayLimits, bytesPerSecond, ageMsMax, writesEndMs: timeouts.requestMsMax + hintLateMs },
  );
}
