/** The types of the calls between nodes, and of their entries in the table in `peer-calls.ts`. */

import type { ReplicaCall, ReplicaReply } from '../gen/kindred/peer/v1/peer.ts';
import type { FrameWriter } from './frame-writer.ts';

export type CallBody = NonNullable<ReplicaCall['call']>;
export type ReplyBody = NonNullable<ReplicaReply['reply']>;
/** The name of a call's field in `ReplicaCall`. */
export type CallName = CallBody['$case'];
/** The request message of a call. */
export type CallOf<Name extends CallName> = Extract<CallBody, { readonly $case: Name }>['value'];

/** The name of the reply to each call. */
interface ReplyNames {
  read: 'stored';
  merge: 'merged';
  forwarded: 'operationResult';
  find: 'found';
  keepHint: 'hintKept';
  readTree: 'treeHashes';
  listLeaf: 'leafEntries';
  endComparison: 'comparisonEnded';
  tellMap: 'toldMap';
  voteOnMap: 'mapVote';
  readChange: 'changeProgress';
  readRange: 'recordRange';
  readHistory: 'historyPage';
  askOwner: 'ownerAnswer';
  leadKey: 'keyLed';
  scanPartition: 'scannedPartition';
  followChanges: 'followedChanges';
  readHealth: 'memberHealth';
  relay: 'relayed';
  barrierStep: 'barrierProgress';
}

/** The calls that every release supports. Don't add new calls to this list. */
export type OriginalCallName =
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

/** The message that a peer returns for a call. */
export type ReplyTo<Name extends CallName> = Extract<
  ReplyBody,
  { readonly $case: ReplyNames[Name] }
>['value'];

/** The encoder of one message type. */
export interface Message<Value> {
  /** The field number in the `oneof` of `ReplicaCall` or `ReplicaReply`. */
  readonly field: number;
  /** Returns an upper bound on the encoded size. Must be cheap, because queue limits and frame splitting use it. */
  readonly bytesMax: (value: Value) => number;
  /** Writes the fields in reverse order. */
  readonly write: (frame: FrameWriter, value: Value) => void;
}

export interface PeerCall<Name extends CallName> extends Message<CallOf<Name>> {
  /** The reply on success. */
  readonly reply: { readonly name: ReplyNames[Name] } & Message<ReplyTo<Name>>;
  /** True if the call may be sent only on the background channel, because no client waits for it. */
  readonly background: boolean;
  /** True if the call has no key, so it's served even when the two nodes have different maps. */
  readonly unplaced?: true;
  /** True if only a node that has joined may serve the call, because the handler assigns a dot or stores a watermark. */
  readonly needsJoined: boolean;
}
