/**
 * Stores two kinds of hints (Dynamo, section 4.6): background hints for replicas that missed a write, and
 * hints that this node accepts as a fallback node. No client waits for background hints, so nothing applies
 * backpressure to them. Instead, the number of bytes waiting for the disk is capped. Excess hints are dropped
 * and counted, and anti-entropy repairs the missed writes.
 *
 * A region without copies of a bucket stores no hints for it. Hints for other regions are never fsynced, and may use only part of
 * each limit.
 */

import type { NodeContext } from '../../context/node-context.ts';
import { MalformedError } from '../../core/binary.ts';
import { decodeRecord } from '../../core/causality/record-codec.ts';
import { type NodeId, nodeId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { crc32 } from '../../env/crc32.ts';
import type { KeepHint } from '../../gen/kindred/peer/v1/peer.ts';
import type { Peers } from '../../membership/peers.ts';
import type { ReplyBody } from '../../peer-link/peer-calls.ts';
import { logFailure } from '../../storage/log-failure.ts';
import type { HintStore } from '../../storage/stores/hint-store.ts';
import { remoteShare } from '../../storage/stores/hint-store.ts';
import { isLeaving, isRemoteTarget, isResident } from '../core/hint.ts';

/** The reason that a hint was dropped. Anti-entropy must then deliver the write to the hint's target. */
export type DroppedHint =
  /** The hint store has reached its size limit. */
  | 'full'
  /** Too many hints are already waiting for the disk. */
  | 'too-many-waiting'
  /** The hint has exceeded the maximum age. */
  | 'too-old'
  /** The target has collected tombstones that may be newer than the hint. */
  | 'outdated'
  /** The bucket no longer exists. */
  | 'no-bucket'
  /** The bucket has no copies in this node's region. */
  | 'no-copies';

export interface HintedKey {
  readonly recordKey: Uint8Array;
  readonly bucket: Pick<Bucket, 'conflictPolicy'>;
}

export interface HintKeeperDependencies extends Pick<NodeContext, 'log' | 'metrics' | 'layout'> {
  readonly hints: HintStore;
  readonly peers: Peers;
}

export class HintKeeper {
  readonly #deps: HintKeeperDependencies;
  /** The maximum total size of background hints that are waiting for the disk. */
  readonly #bytesWaitingMax: number;
  #bytesWaiting = 0;
  /** The portion of `#bytesWaiting` that belongs to hints for other regions. */
  #remoteBytesWaiting = 0;
  readonly #isRemote = (target: NodeId): boolean => isRemoteTarget(this.#deps.layout, target);

  constructor(dependencies: HintKeeperDependencies, bytesWaitingMax: number) {
    this.#deps = dependencies;
    this.#bytesWaitingMax = bytesWaitingMax;
  }

  /**
   * Stores a hint in the background for a replica that missed a write. Without `sync`, the hint survives a process crash but not a
   * power loss.
   */
  missed(target: NodeId, { recordKey, bucket }: HintedKey, record: Uint8Array, sync: boolean): void {
    const { hints, peers, log, layout } = this.#deps;
    if (!isResident(layout, recordKey)) {
      this.#dropped(target, 'no-copies');
      return;
    }
    const bytesWaitingMax = this.#bytesWaitingMax;
    const isRemote = this.#isRemote(target);
    const remoteBytes = isRemote ? record.length : 0;
    if (
      exceeds(this.#bytesWaiting, record.length, bytesWaitingMax) ||
      (isRemote && exceeds(this.#remoteBytesWaiting, remoteBytes, bytesWaitingMax * remoteShare))
    ) {
      this.#dropped(target, 'too-many-waiting');
      return;
    }
    this.#bytesWaiting += record.length;
    this.#remoteBytesWaiting += remoteBytes;
    const receiverMark = peers.storedMarkOf(target);
    const policy = bucket.conflictPolicy;
    hints
      .keep(target, recordKey, record, {
        policy,
        receiverMark,
        counted: false,
        madeHere: false,
        unsent: false,
        sync: sync && !isRemote,
        isRemote: isRemote ? this.#isRemote : undefined,
      })
      .then(
        ({ kind }) => {
          if (kind === 'full') this.#dropped(target, 'full');
        },
        logFailure(log, 'storing a hint'),
      )
      .finally(() => {
        this.#bytesWaiting -= record.length;
        this.#remoteBytesWaiting -= remoteBytes;
      });
  }

  /** Handles `keepHint`: stores a record for a replica that the caller can't reach. Rejects with MalformedError or EngineError. */
  async keepHint({ target: name, key, record, targetMark }: KeepHint): Promise<ReplyBody> {
    const { hints, layout } = this.#deps;
    const target = nodeId(name);
    if (target === layout.self.id) throw new MalformedError('a node cannot store hints for itself');
    if (!layout.isMember(target)) throw new MalformedError(`${JSON.stringify(name)} is not a member`);
    const bucket = layout.bucketOf(key);
    if (bucket === undefined) throw new MalformedError('the record key names an unknown bucket');
    // Validate the record now. Otherwise a malformed hint would stay here until its target rejected it.
    decodeRecord(record, crc32);
    if (isLeaving(layout.map, layout.self.id) || this.#isRemote(target) || !isResident(layout, key))
      return { $case: 'hintKept', value: { stored: false } };
    const { kind } = await hints.keep(target, key, record, {
      policy: bucket.conflictPolicy,
      receiverMark: targetMark,
      counted: true,
      madeHere: false,
      unsent: false,
      sync: true,
    });
    return { $case: 'hintKept', value: { stored: kind === 'stored' } };
  }

  #dropped(target: NodeId, why: DroppedHint): void {
    this.#deps.metrics.hintsDropped(target, why).add();
  }
}

/** A hint that is larger than the limit is accepted if nothing else is waiting. */
function exceeds(waitingBytes: number, bytes: number, bytesMax: number): boolean {
  return waitingBytes > 0 && waitingBytes + bytes > bytesMax;
}
