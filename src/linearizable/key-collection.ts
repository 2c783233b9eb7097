/** Collects tombstones, and deletes expired values that no client has read. Runs on the current or preferred leader. */

import type { NodeContext } from '../context/node-context.ts';
import type { AskedKey } from '../core/cluster-map/voting-stores.ts';
import { OperationError } from '../core/failure.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { stableClassOf } from '../core/layout/owner-class.ts';
import type { LinearizableRecord } from '../core/linearizable/linearizable-record.ts';
import { type Asking, latestState, writeRecord } from './core/key-agreement.ts';
import { collectDeletion, isCollectable } from './core/key-maintenance.ts';
import { type KeyRequest, readRequest } from './core/key-request.ts';
import { Leadership, type LedKey } from './core/leadership.ts';
import { type BlockedRequest, type ServedRequest, serveRequest } from './core/serve-request.ts';
import type { KeyLocks } from './key-locks.ts';
import type { Leaders } from './leaders.ts';
import type { VotingOwners } from './voting-owners.ts';

export interface KeyCollectionDependencies extends Pick<NodeContext, 'self' | 'env' | 'layout'> {
  readonly owners: Pick<VotingOwners, 'replicasOf'>;
  readonly leaders: Leaders;
  readonly blocked: Pick<KeyLocks, 'serve'>;
}

const collectMsMax = 5_000;
/**
 * A leader must start a new ballot before it can collect the tombstones written in its current term. It does so only once the term
 * is this old.
 */
const roundMsMin = 3_600_000;

export class KeyCollection {
  readonly #deps: KeyCollectionDependencies;
  readonly #roundMsMin: number;

  constructor(dependencies: KeyCollectionDependencies, { graceMs }: { readonly graceMs: number }) {
    this.#deps = dependencies;
    this.#roundMsMin = Math.min(roundMsMin, graceMs);
  }

  /** Stores the history that `trim` returns, unless another node leads the key. Rejects with EngineError. */
  async rewriteHistory(
    { recordKey, partition, bucket }: Omit<AskedKey, 'ownerClass'> & { readonly bucket: Bucket },
    trim: (state: LinearizableRecord) => Uint8Array | undefined,
  ): Promise<void> {
    const { env, self, owners, leaders } = this.#deps;
    const key = { recordKey, partition, ownerClass: stableClassOf(bucket) };
    const place = leaders.of(key);
    if (place.present === undefined && owners.replicasOf(key)[0] !== self) return;
    const lead = await place.ready(0);
    if (!(lead instanceof Leadership)) return;
    function* rewrite(led: Leadership, ledKey: LedKey): Asking<boolean> {
      const state = yield* latestState(led, ledKey);
      if (state === undefined || state.intent !== undefined) return false;
      const history = trim(state);
      return (
        history === state.history ||
        (yield* writeRecord(ledKey, { ...state, history, stamp: led.nextStamp() }))
      );
    }
    await place.execute(lead, key, rewrite, env.clock.monotonicMs() + collectMsMax);
  }

  /**
   * Tries to garbage-collect a key. `held` is this node's record. `isForgettable` is true if all acceptors have held the key's tombstone
   * long enough for it to be removed. Rejects with EngineError.
   */
  async collect(
    { recordKey, partition, bucket }: Omit<AskedKey, 'ownerClass'> & { readonly bucket: Bucket },
    held: LinearizableRecord,
    isForgettable: boolean,
  ): Promise<void> {
    const isDeletion = held.value === undefined && held.intent === undefined;
    if (isDeletion && !isForgettable) return;
    const { env, self, owners, leaders, layout, blocked } = this.#deps;
    const ownerClass = stableClassOf(bucket);
    const key = { recordKey, partition, ownerClass };
    const place = leaders.of(key);
    if (place.present === undefined && owners.replicasOf(key)[0] !== self) return;
    const current = await place.ready(0);
    // Start a new ballot only to collect a tombstone, not for a live value with a TTL. The partition's other keys wait for it in `ready`.
    const needsBallot = isDeletion && current instanceof Leadership && !isCollectable(held, current);
    if (needsBallot && place.ageMs <= this.#roundMsMin) return;
    if (needsBallot) (await place.pause())?.resume('renewed');
    const lead = needsBallot ? await place.ready(0) : current;
    if (!(lead instanceof Leadership)) return;
    // During a membership change, nodes other than the replicas may hold the key.
    const mayCollect = (deletion: LinearizableRecord): boolean =>
      isForgettable && layout.step === undefined && isCollectable(deletion, lead);
    function* collectKey(
      ledKey: LedKey,
      led: Leadership,
      request: KeyRequest,
    ): Asking<ServedRequest | BlockedRequest> {
      // Read the key first, because a read replaces the value with a tombstone if it has expired or its lease has ended.
      const served = yield* serveRequest(led, ledKey, request, leaders.clockOf(key), leaders.historyOf(key));
      if (served.kind === 'unchanged') yield* collectDeletion(led, ledKey, mayCollect);
      return served;
    }
    const deadlineMs = env.clock.monotonicMs() + collectMsMax;
    const run = (request: KeyRequest): Promise<ServedRequest | BlockedRequest> =>
      place.execute(lead, key, (led, ledKey) => collectKey(ledKey, led, request), deadlineMs);
    try {
      if ((await run(readRequest)).kind === 'blocked')
        await blocked.serve({ bucket, deadlineMs }, key, readRequest, run);
    } catch (error) {
      // If the key's lease is unavailable, the next pass tries again.
      if (!(error instanceof OperationError)) throw error;
    }
  }
}
