/** The coordinator's client for a replica on another node. */

import type { ReplicaFailureReason } from '../core/failure.ts';
import { type NodeId, nodeId, replicaId } from '../core/identity.ts';
import { withState } from '../core/partition-state.ts';
import { nameOfDigest } from '../env/xxhash.ts';
import {
  Origin,
  type RelayedCopy,
  type ReplicaError,
  ReplicaError_Kind,
} from '../gen/kindred/peer/v1/peer.ts';
import type { Peers } from '../membership/peers.ts';
import type { Span } from '../observe/tracing/span.ts';
import type { CallOutcome } from '../peer-link/call-outcome.ts';
import type { CallOf } from '../peer-link/peer-calls.ts';
import type { PeerLink } from '../peer-link/peer-link.ts';
import { type RequestFailure, typedOutcome } from '../peer-link/peer-request.ts';
import { stateIn } from '../peer-link/state-fields.ts';
import { tracedLink } from '../peer-link/traced-calls.ts';
import { absentDigest } from './core/read-core.ts';
import {
  digestLength,
  type FailedCall,
  type FindResponse,
  type ForwardResponse,
  type KeepResponse,
  type MergeOptions,
  type MergeOrigin,
  type MergeResponse,
  type ReplicaClient,
  type ReplicaReadResponse,
} from './replica-client.ts';

const originOf: Record<MergeOrigin, Origin> = {
  write: Origin.ORIGIN_WRITE,
  hint: Origin.ORIGIN_HINT,
  'read-repair': Origin.ORIGIN_READ_REPAIR,
  restore: Origin.ORIGIN_RESTORE,
};

export type RelayResponse =
  | {
      readonly kind: 'relayed';
      /** The nodes that have stored the record. */
      readonly replicas: readonly (RelayedCopy & { readonly node: NodeId })[];
    }
  | FailedCall;

/**
 * Returns a client for the replica on `node`. It uses the data channel if a request is waiting for the result
 * (`isAwaited`), and the background channel otherwise.
 */
export function peerReplicaOn(
  peers: Pick<Peers, 'link' | 'background'>,
  node: NodeId,
  isAwaited: boolean,
  span: Span | undefined,
): PeerReplica {
  return new PeerReplica(node, tracedLink(isAwaited ? peers.link(node) : peers.background(node), node, span));
}

export class PeerReplica implements ReplicaClient {
  readonly node: NodeId;
  readonly #link: Pick<PeerLink, 'call'>;

  constructor(node: NodeId, link: Pick<PeerLink, 'call'>) {
    this.node = node;
    this.#link = link;
  }

  /** Returns a client that records its calls as child spans of `span`. */
  traced(span: Span): PeerReplica {
    return new PeerReplica(this.node, tracedLink(this.#link, this.node, span));
  }

  read(
    recordKey: Uint8Array,
    digestOnly: boolean,
    timeoutMs: number,
    done: (response: ReplicaReadResponse) => void,
    mapVersion: number,
    includeSyncing?: boolean,
  ): void {
    const responded = (outcome: CallOutcome) => {
      const reply = typedOutcome('read', outcome);
      if (reply.kind !== 'reply') return done(failureOf(reply));
      const { found, record, digest } = reply.value;
      // Reject a malformed digest, because an empty one would be read as "no record".
      if (digestOnly && found && digest.length !== digestLength) return done(failed('lost'));
      const response: ReplicaReadResponse = digestOnly
        ? { kind: 'digest', digest: found ? nameOfDigest(digest) : absentDigest }
        : { kind: 'record', bytes: found ? record : undefined };
      return done(withState(response, stateIn(reply.value)));
    };
    const value = { key: recordKey, digestOnly, repair: includeSyncing };
    this.#link.call({ $case: 'read', value }, timeoutMs, responded, mapVersion);
  }

  merge(
    recordKey: Uint8Array,
    record: Uint8Array,
    options: MergeOptions,
    timeoutMs: number,
    done: (response: MergeResponse) => void,
    mapVersion: number,
  ): void {
    const value = {
      key: recordKey,
      record,
      origin: originOf[options.origin],
      sync: options.sync,
      receiverMark: options.receiverMark ?? 0,
      followsQuorum: options.followsQuorum,
    };
    const responded = (outcome: CallOutcome) => {
      const reply = typedOutcome('merge', outcome);
      if (reply.kind !== 'reply') return done(failureOf(reply));
      const { changed, synced, record: held, outranked } = reply.value;
      let response: MergeResponse = { kind: 'merged', changed, synced };
      if (outranked === true) response = { ...response, isOutranked: true };
      else if (held !== undefined) response = { ...response, withoutReplaced: held };
      return done(withState(response, stateIn(reply.value)));
    };
    this.#link.call({ $case: 'merge', value }, timeoutMs, responded, mapVersion);
  }

  relay(
    value: CallOf<'relay'>,
    timeoutMs: number,
    done: (response: RelayResponse) => void,
    mapVersion: number,
  ): void {
    const responded = (outcome: CallOutcome) => {
      const reply = typedOutcome('relay', outcome);
      if (reply.kind !== 'reply') return done(failureOf(reply));
      const replicas = reply.value.replicas.map((copy) => ({ ...copy, node: nodeId(copy.node) }));
      return done({ kind: 'relayed', replicas });
    };
    this.#link.call({ $case: 'relay', value }, timeoutMs, responded, mapVersion);
  }

  find(
    recordKey: Uint8Array,
    requestId: Uint8Array,
    timeoutMs: number,
    done: (response: FindResponse) => void,
    mapVersion: number,
  ): void {
    const responded = (outcome: CallOutcome) => {
      const reply = typedOutcome('find', outcome);
      if (reply.kind !== 'reply') return done(failureOf(reply));
      const { found, dot, fingerprint, hasGap, isImported, outrankedAt, isOwn } = reply.value;
      if (!found || dot === undefined)
        return done(withState({ kind: 'unseen', hasGap, isImported } as const, stateIn(reply.value)));
      return done({
        kind: 'found',
        dot: { replica: replicaId(dot.replica), epoch: dot.epoch, counter: dot.counter },
        fingerprint: fingerprint === undefined ? undefined : Number(fingerprint),
        outrankedAt,
        isOwn,
      });
    };
    this.#link.call(
      { $case: 'find', value: { key: recordKey, requestId } },
      timeoutMs,
      responded,
      mapVersion,
    );
  }

  keepHint(
    target: NodeId,
    recordKey: Uint8Array,
    record: Uint8Array,
    targetMark: number,
    timeoutMs: number,
    done: (response: KeepResponse) => void,
  ): void {
    const value = { target, key: recordKey, record, targetMark };
    this.#link.call({ $case: 'keepHint', value }, timeoutMs, (outcome) => {
      const reply = typedOutcome('keepHint', outcome);
      if (reply.kind !== 'reply') return done(failureOf(reply));
      return done({ kind: reply.value.stored ? 'stored' : 'full' });
    });
  }

  forward(
    operation: Uint8Array,
    timeoutMs: number,
    done: (response: ForwardResponse) => void,
    mapVersion: number,
    region?: string,
  ): void {
    const responded = (outcome: CallOutcome) => {
      const reply = typedOutcome('forwarded', outcome);
      if (reply.kind !== 'reply') return done(failureOf(reply));
      return done({ kind: 'result', bytes: reply.value });
    };
    this.#link.call({ $case: 'forwarded', value: { operation, region } }, timeoutMs, responded, mapVersion);
  }
}

export function failureOf(outcome: RequestFailure): FailedCall {
  switch (outcome.kind) {
    case 'error':
      return failed(reasonOf(outcome.error));
    case 'not-sent':
      // An oversized request can never succeed. Report it as rejected, so that hints and repairs don't keep retrying it.
      return failed(outcome.reason === 'too-large' ? 'rejected' : 'not-sent');
    case 'lost':
      return failed('lost');
    case 'timed-out':
      return failed(outcome.sent ? 'timed-out' : 'not-sent');
  }
}

function failed(reason: ReplicaFailureReason): FailedCall {
  return { kind: 'failed', reason };
}

function reasonOf(error: ReplicaError): ReplicaFailureReason {
  switch (error.kind) {
    case ReplicaError_Kind.KIND_OVERLOADED:
    case ReplicaError_Kind.KIND_EXPIRED:
      // The peer rejected the call before doing any work.
      return 'overloaded';
    case ReplicaError_Kind.KIND_STORAGE_FAILED:
      return error.diskFull === true ? 'disk-full' : 'storage-failed';
    case ReplicaError_Kind.KIND_RECORD_DAMAGED:
      return 'record-corrupt';
    case ReplicaError_Kind.KIND_OUTDATED:
      return 'outdated';
    case ReplicaError_Kind.KIND_SYNCING:
      return 'syncing';
    case ReplicaError_Kind.KIND_WRONG_LAYOUT:
      return 'wrong-layout';
    case ReplicaError_Kind.KIND_INVALID:
      return 'rejected';
    default:
      // This release doesn't know the error kind, so assume that the peer may have applied the request.
      return 'lost';
  }
}
