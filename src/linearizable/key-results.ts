/** The results and errors that a key's coordinator reports to its caller. */

import { isMajority } from '../core/cluster-map/acceptor-groups.ts';
import type { AskedKey } from '../core/cluster-map/voting-stores.ts';
import { quorumOf } from '../core/consistency-level.ts';
import { invalid, OperationError } from '../core/failure.ts';
import { EngineError } from '../storage/engine.ts';
import type { ServedRequest } from './core/serve-request.ts';
import type { KeyOperation, KeyReport, KeyResult } from './key-operation.ts';
import type { QuorumReadParts } from './quorum-read.ts';

const majorityAdvice = 'A linearizable key needs a majority of its replicas. Try again when more are up';

export function resultOf(
  served: Exclude<ServedRequest, { readonly kind: 'failed' }>,
  report: KeyReport,
): KeyResult {
  switch (served.kind) {
    case 'written': {
      const { kind, revision, isReplayed, state } = served;
      return { kind, revision, isReplayed, state, report };
    }
    case 'unchanged':
      return { kind: served.kind, state: served.state, report };
    case 'forgotten':
      throw new OperationError({ kind: 'request-forgotten' });
    case 'id-reused': {
      const problem =
        'this request ID was already used for a different write: use a new ID for each logical write';
      throw invalid('options.request_id', problem, 'request-id-reused');
    }
  }
}

/** Throws OperationError unless a majority of the acceptors is up. */
export function requireMajority({ owners, peers, client }: QuorumReadParts, key: AskedKey): void {
  const groups = owners.groupsOf(key);
  const isThere = (store: number): boolean => {
    const node = owners.nodeOf(store);
    return node !== undefined && peers.isUp(node) && client.storeOf(node) === store;
  };
  if (isMajority(groups, isThere)) return;
  const lacking = groups.find((group) => !isMajority([group], isThere)) ?? [];
  const alive = lacking.filter(isThere).length;
  const advice = client.recoveryAdvice(owners.replicasOf(key)) ?? majorityAdvice;
  const required = quorumOf(lacking.length);
  throw new OperationError({ kind: 'not-enough-replicas', required, alive, advice });
}

export function tooLate({ request }: KeyOperation): OperationError {
  return new OperationError({
    kind: 'expired',
    outcome: request.change === undefined ? 'not-a-write' : 'not-applied',
  });
}

/** Converts a failed read of the local store into an OperationError. No write was sent, so the outcome is `not-applied`. */
export function storageFailed(error: unknown): never {
  if (!(error instanceof EngineError)) throw error;
  const kind = error.code === 'disk-full' ? 'disk-full' : 'storage-failed';
  throw new OperationError({ kind, outcome: 'not-applied', problem: error.message });
}
