/** Responds to claims on request IDs for this node's replica, from its claims and its request history. */

import { MalformedError } from '../../core/binary.ts';
import { copyBytes } from '../../core/byte-slab.ts';
import type { HybridClock } from '../../core/causality/clocks.ts';
import { isLate } from '../../core/causality/start-window.ts';
import { isReliable, type PartitionStates } from '../../core/partition-state.ts';
import { crc32 } from '../../env/crc32.ts';
import type { ClaimRequests, RequestsClaimed_Grant } from '../../gen/kindred/peer/v1/peer.ts';
import type { Peers } from '../../membership/peers.ts';
import type { PeerCallHandlers } from '../../peer-link/served-calls.ts';
import type { PlacedRecords } from '../../replica/placed-records.ts';
import { type ClaimTable, type Grant, grants, worstOf } from '../core/claim-table.ts';

export interface LocalClaimsDependencies {
  readonly clock: HybridClock;
  readonly table: ClaimTable;
  readonly records: Pick<PlacedRecords, 'place' | 'findWrite'>;
  readonly storeState: Pick<PartitionStates, 'ofKey'>;
  readonly peers: Pick<Peers, 'callersFrom'>;
}

export class LocalClaims {
  readonly #deps: LocalClaimsDependencies;

  constructor(dependencies: LocalClaimsDependencies) {
    this.#deps = dependencies;
  }

  get calls(): Required<Pick<PeerCallHandlers, 'claim' | 'releaseClaims' | 'copyClaims'>> {
    const { table } = this.#deps;
    return {
      claim: (call) => {
        const grant = (grants.indexOf(this.claim(call, false)) + 1) as RequestsClaimed_Grant;
        return { $case: 'claimed', value: { grant } };
      },
      releaseClaims: ({ abandoned, completed }) => {
        for (const number of abandoned) table.abandon(number);
        for (const number of completed) table.complete(number);
        return { $case: 'claimsReleased', value: {} };
      },
      copyClaims: () => {
        const { tags, gaps } = table.copy();
        return { $case: 'claimCopy', value: { tags: [...tags], gaps: [...gaps] } };
      },
    };
  }

  /** Returns the worst response for any of the IDs. Throws EngineError or MalformedError. */
  claim(call: ClaimRequests, isOwn: boolean, ignoresGaps: boolean = this.#isAlone(call)): Grant {
    const { table, records, storeState } = this.#deps;
    // The bytes of a peer's call belong to its frame.
    const recordKey = isOwn ? call.key : copyBytes(call.key);
    const place = records.place(recordKey);
    const keyHash = crc32(recordKey) % 2 ** 21;
    let worst: Grant = this.#hearsEndedProcess(call) ? 'held' : 'granted';
    // The gaps cover a new store's first ten minutes, so it needn't also wait for a region that may be down for days.
    let isForgetful = !isReliable(storeState.ofKey(recordKey), true);
    for (const [at, id] of call.requestIds.entries()) {
      const requestId = isOwn ? id : copyBytes(id);
      const known = records.findWrite(recordKey, requestId);
      if (known.kind === 'found') return 'found';
      isForgetful ||= known.kind === 'corrupt' || known.hasGap;
      if (call.mayBeRetry && known.kind === 'unseen' && known.isImported) worst = worstOf(worst, 'imported');
      const isStored = isOwn ? undefined : () => this.#isStored(recordKey, requestId);
      const tag = crc32(requestId) * 2 ** 21 + keyHash;
      worst = worstOf(worst, table.claim({ number: call.firstNumber + at, tag, isOwn, isStored }));
    }
    if (ignoresGaps) return worst;
    if (isForgetful) return worstOf(worst, 'forgotten');
    return table.hasGap(place.partition) ? worstOf(worst, 'doubtful') : worst;
  }

  /** Returns true if no other attempt can have been sent yet, so that a gap can't hide one. */
  #isAlone({ aloneUntilMicros: startByMicros }: ClaimRequests): boolean {
    return startByMicros !== undefined && !isLate(this.#deps.clock, { startByMicros });
  }

  /** The writes of a crashed process can still arrive, until this node has closed its streams. */
  #hearsEndedProcess({ processes }: ClaimRequests): boolean {
    return processes.some(({ nodeId, generation }) =>
      this.#deps.peers.callersFrom(nodeId).some((caller) => caller.generation !== generation),
    );
  }

  #isStored(recordKey: Uint8Array, requestId: Uint8Array): boolean {
    try {
      return this.#deps.records.findWrite(recordKey, requestId).kind === 'found';
    } catch (error) {
      // The bucket has been deleted.
      if (error instanceof MalformedError) return false;
      throw error;
    }
  }
}
