/**
 * The table of all calls between nodes, with their replies, allowed channels and preconditions. It drives the sending side
 * (`peer-link.ts`) and the serving side (`peer-server.ts`).
 *
 * To add a call, describe it in `proto/kindred/peer/v1/peer.proto`, add an entry here, and add a handler in the `*-calls.ts` file
 * of its service.
 */

import {
  Origin,
  ReplicaCall,
  ReplicaError_Kind,
  ReplicaReply,
  type TraceContext,
} from '../gen/kindred/peer/v1/peer.ts';
import { encodedBytes } from './frame-writer.ts';

export type CallBody = NonNullable<ReplicaCall['call']>;
export type ReplyBody = NonNullable<ReplicaReply['reply']>;
/** The name of a call's field in `ReplicaCall`. */
export type CallName = CallBody['$case'];
/** The request message of a call. */
export type CallOf<Name extends CallName> = Extract<CallBody, { readonly $case: Name }>['value'];
/** The message that a peer returns for a call. */
export type ReplyTo<Name extends CallName> = Extract<
  ReplyBody,
  { readonly $case: (typeof table)[Name]['reply'] }
>['value'];

/** The calls that every server must have a handler for. */
export type RequiredCallName =
  | 'read'
  | 'merge'
  | 'forwarded'
  | 'find'
  | 'keepHint'
  | 'readTree'
  | 'listLeaf'
  | 'endComparison';

/** The calls whose handlers may delay a reply until a shared disk batch is written (`PeerResponse`). */
export type BatchedCallName = 'merge' | 'relay' | 'askOwner' | 'leadKey';

interface PeerCall {
  /** The name of the field in `ReplicaReply` that holds the reply on success. */
  readonly reply: ReplyBody['$case'];
  /** True if the call may be sent only on the background channel, because no client waits for it. */
  readonly background: boolean;
  /** True if only a node that has joined may serve the call, because the handler assigns a dot or stores a watermark. */
  readonly needsJoined: boolean;
  /** True if the call has no key, so it's served even when the two nodes have different maps. */
  readonly unplaced?: true;
}

const table = {
  read: { reply: 'stored', background: false, needsJoined: false },
  merge: { reply: 'merged', background: false, needsJoined: false },
  relay: { reply: 'relayed', background: false, needsJoined: false },
  forwarded: { reply: 'operationResult', background: false, needsJoined: true },
  find: { reply: 'found', background: false, needsJoined: false },
  claim: { reply: 'claimed', background: false, needsJoined: false },
  releaseClaims: { reply: 'claimsReleased', background: false, needsJoined: false, unplaced: true },
  copyClaims: { reply: 'claimCopy', background: false, needsJoined: false, unplaced: true },
  keepHint: { reply: 'hintKept', background: false, needsJoined: false },
  readTree: { reply: 'treeHashes', background: true, needsJoined: false },
  listLeaf: { reply: 'leafEntries', background: true, needsJoined: false },
  endComparison: { reply: 'comparisonEnded', background: true, needsJoined: true },
  tellMap: { reply: 'toldMap', background: false, needsJoined: false, unplaced: true },
  voteOnMap: { reply: 'mapVote', background: false, needsJoined: true, unplaced: true },
  readChange: { reply: 'changeProgress', background: false, needsJoined: false, unplaced: true },
  readRange: { reply: 'recordRange', background: true, needsJoined: false },
  readDigests: { reply: 'recordDigests', background: false, needsJoined: false },
  mergeRecords: { reply: 'recordsMerged', background: false, needsJoined: false },
  readAttempts: { reply: 'attemptPage', background: true, needsJoined: false },
  noteImport: { reply: 'importNoted', background: false, needsJoined: false, unplaced: true },
  readHistory: { reply: 'historyPage', background: true, needsJoined: false },
  // Wait until the peers have confirmed that this store wasn't rolled back, because a rollback could erase Paxos promises.
  askOwner: { reply: 'ownerAnswer', background: false, needsJoined: true },
  leadKey: { reply: 'keyLed', background: false, needsJoined: true },
  lockWaiters: { reply: 'lockWaitersQueued', background: false, needsJoined: false, unplaced: true },
  wakeWaiter: { reply: 'waiterWoken', background: false, needsJoined: false, unplaced: true },
  scanPartition: { reply: 'scannedPartition', background: true, needsJoined: false },
  scanKeys: { reply: 'scannedKeys', background: true, needsJoined: false },
  followChanges: { reply: 'followedChanges', background: false, needsJoined: false },
  askWitness: { reply: 'witnessReport', background: false, needsJoined: false, unplaced: true },
  barrierStep: { reply: 'barrierProgress', background: false, needsJoined: true },
  readHealth: { reply: 'memberHealth', background: false, needsJoined: false, unplaced: true },
  adminCall: { reply: 'adminResult', background: false, needsJoined: false, unplaced: true },
} as const;

export const peerCalls: Readonly<Record<CallName, PeerCall>> = table;

export function replicaError(kind: ReplicaError_Kind, message: string, mapVersion = 0): ReplyBody {
  return { $case: 'error', value: { kind, message, layoutVersion: mapVersion } };
}

/** `code` is that of an EngineError. */
export function storageError(code: string): ReplyBody {
  const kind = ReplicaError_Kind.KIND_STORAGE_FAILED;
  return { $case: 'error', value: { kind, message: code, layoutVersion: 0, diskFull: code === 'disk-full' } };
}

/** Returns true if a call on the background channel belongs to a repair or a copy, so that no client's deadline applies to it. */
export function isTransfer(call: CallBody): boolean {
  if (call.$case === 'merge')
    return call.value.origin === Origin.ORIGIN_HINT || call.value.origin === Origin.ORIGIN_ANTI_ENTROPY;
  if (call.$case === 'scanPartition' || call.$case === 'scanKeys') return false;
  return call.$case === 'read' || peerCalls[call.$case].background;
}

export const smallCallBytes = 4096;

/**
 * Returns the factor by which a call may exceed the limits of a full link. Small calls about linearizable keys get some headroom, so
 * that bulk traffic can't make a lease expire or a leader step down. A batch consists of such calls.
 */
export function headroomOf(call: CallBody, bytes: number): number {
  const isSmall = bytes <= smallCallBytes || (call.$case === 'askOwner' && call.value.steps.length > 0);
  return (call.$case === 'askOwner' || call.$case === 'leadKey') && isSmall ? 9 / 8 : 1;
}

/** An upper bound on the ID, timeout, tags and lengths of one call or reply. It also covers the small fields of a read or a merge. */
const envelopeBytes = 48;

/**
 * Returns a slight overestimate of a call's encoded size. Reads, claims and merges have their own formulas, here and in `replyBytes`,
 * because measuring them would add about 1% to the CPU time of a get or a put.
 */
export function callBytes(call: CallBody, trace?: TraceContext): number {
  if (trace === undefined) {
    if (call.$case === 'read') return envelopeBytes + call.value.key.length;
    if (call.$case === 'claim' && call.value.processes.length === 0)
      return envelopeBytes + call.value.key.length + 18 * call.value.requestIds.length;
    if (call.$case === 'merge') return envelopeBytes + call.value.key.length + call.value.record.length;
  }
  return envelopeBytes + encodedBytes(ReplicaCall, { id: 0, timeoutMs: 0, call, trace });
}

/** Returns a slight overestimate of a reply's encoded size. */
export function replyBytes(reply: ReplyBody): number {
  if (reply.$case === 'stored') return envelopeBytes + reply.value.record.length + reply.value.digest.length;
  if (reply.$case === 'claimed') return envelopeBytes;
  if (reply.$case === 'merged') return envelopeBytes + (reply.value.record?.length ?? 0);
  return envelopeBytes + encodedBytes(ReplicaReply, { id: 0, reply });
}
