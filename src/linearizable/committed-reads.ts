/**
 * Reads committed states without asking the leader. A state may be stale, and its value may have expired, so use it only to decide
 * when to do something. It must never reach a client.
 */

import { isMajority } from '../core/cluster-map/acceptor-groups.ts';
import { roundOf } from '../core/cluster-map/stamp.ts';
import type { AskedKey } from '../core/cluster-map/voting-stores.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { stableClassOf } from '../core/layout/owner-class.ts';
import type { LinearizableRecord } from '../core/linearizable/linearizable-record.ts';
import type { Leader } from '../core/linearizable/partition-promise.ts';
import { nameOf } from '../env/key-name.ts';
import { EngineError } from '../storage/engine.ts';
import type { KeyCoordinator } from './key-coordinator.ts';
import type { Leaders } from './leaders.ts';
import type { PartitionLeadParts } from './partition-lead.ts';
import { type QuorumReadParts, readQuorum } from './quorum-read.ts';

export interface CommittedReadsDependencies
  extends QuorumReadParts,
    Pick<PartitionLeadParts, 'records' | 'promises'> {
  readonly leaders: Pick<Leaders, 'of'>;
  readonly keyCoordinator: Pick<KeyCoordinator, 'keyOf'>;
}

export interface LocalState {
  readonly state: LinearizableRecord;
  /** How long this node has stored the value. */
  readonly ageMs: number;
}

export class CommittedReads {
  readonly #deps: CommittedReadsDependencies;

  constructor(dependencies: CommittedReadsDependencies) {
    this.#deps = dependencies;
  }

  /** Tries the local store, and then the nearest majority. Resolves with `undefined` if those acceptors disagree or don't respond. */
  async read(bucket: Bucket, recordKey: Uint8Array): Promise<LinearizableRecord | undefined> {
    const key = this.#deps.keyCoordinator.keyOf(recordKey, stableClassOf(bucket));
    return unlessDiskFails(() => this.#committed(key)) ?? (await readQuorum(this.#deps, key))?.state;
  }

  /** Reads an expiring value from the local store. Returns `undefined` unless this node can tell that its record is committed. */
  readLocal(bucket: Bucket, recordKey: Uint8Array): LocalState | undefined {
    const { keyCoordinator, records } = this.#deps;
    const key = keyCoordinator.keyOf(recordKey, stableClassOf(bucket));
    return unlessDiskFails(() => {
      const state = this.#committed(key);
      if (state?.value === undefined || state.expiresAt === undefined) return undefined;
      const ageMs = records.ageMs(key, state);
      return ageMs === undefined ? undefined : { state, ageMs };
    });
  }

  #committed(key: AskedKey): LinearizableRecord | undefined {
    const { promises, records } = this.#deps;
    const { round, leader } = promises.get(key);
    if (leader === undefined || !this.#commitsLocalRecord(leader, key)) return undefined;
    const state = records.own(key);
    return state !== undefined && roundOf(state.stamp) === round ? state : undefined;
  }

  /** Returns true if the key's local record is committed, provided that this leader wrote it. */
  #commitsLocalRecord(leader: Leader, key: AskedKey): boolean {
    const { self, owners, client, peers, leaders } = this.#deps;
    const node = owners.nodeOf(leader.store);
    if (node === undefined) return false;
    if (node === self) {
      // A leader tracks a key until the key's newest record is committed.
      const name = nameOf(key.recordKey);
      return leaders.of(key).present?.knows((tracked) => tracked === name) === false;
    }
    // A leader stores each record too, unless it crashes first.
    if (!client.isResponding(node) || peers.link(node).peer?.generation !== leader.process) return false;
    const own = client.storeOf(self);
    return isMajority(owners.groupsOf(key), (store) => store === own || store === leader.store);
  }
}

/** The store's failure listeners handle a disk error, and the caller can ask other nodes. */
function unlessDiskFails<Result>(read: () => Result): Result | undefined {
  try {
    return read();
  } catch (error) {
    if (error instanceof EngineError) return undefined;
    throw error;
  }
}
