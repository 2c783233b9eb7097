/**
 * The table of all calls between nodes, with their replies, maximum sizes, allowed channels and preconditions. It drives the
 * encoder, the sending side (`peer-link.ts`) and the serving side (`peer-server.ts`).
 *
 * To add a call, describe it in `proto/kindred/peer/v1/peer.proto`, add its reply to `call-types.ts` and an entry here, and add a
 * handler in the `*-calls.ts` file of its service.
 *
 * Frames are written backward, in one pass into one buffer. The generated encoder instead builds each nested message in its own
 * array and copies it into the parent. For a 10 KiB record, that takes four copies, four allocations and a third of the sender's
 * time.
 */

import {
  BarrierProgress,
  BarrierStep,
  ChangeProgress,
  ComparisonEnded,
  EndComparison,
  FollowChanges,
  FollowedChanges,
  FoundWrite,
  HintKept,
  HistoryLookup,
  HistoryPage,
  LeafEntries,
  ListLeaf,
  MapVote,
  ReadChange,
  ReadHealth,
  ReadHistory,
  ReadRange,
  ReadTree,
  RecordRelayed,
  ReplicaError,
  type ReplicaError_Kind,
  ScannedPartition,
  ScanPartition,
  TellMap,
  ToldMap,
  TreeHashes,
  VoteOnMap,
} from '../gen/kindred/peer/v1/peer.ts';
import type { CallBody, CallName, Message, PeerCall, ReplyBody } from './call-types.ts';
import { encodedBy } from './frame-writer.ts';

export type {
  BatchedCallName,
  CallBody,
  CallName,
  CallOf,
  OriginalCallName,
  ReplyBody,
  ReplyTo,
} from './call-types.ts';

/** The overhead of the ID, timeout, tags and lengths for one call or reply. */
export const envelopeBytes = 48;

const alreadyEncoded: Omit<Message<Uint8Array>, 'field'> = {
  bytesMax: (message) => message.byteLength,
  write: (frame, message) => frame.content(message),
};

export const peerCalls: { readonly [Name in CallName]: PeerCall<Name> } = {
  read: {
    field: 3,
    bytesMax: ({ key }) => key.byteLength,
    write: (frame, { key, digestOnly, repair }) => {
      frame.flag(3, repair === true);
      frame.flag(2, digestOnly);
      frame.bytes(1, key);
    },
    reply: {
      name: 'stored',
      field: 2,
      bytesMax: ({ record, digest }) => record.byteLength + digest.byteLength,
      write: (frame, { record, digest, found }) => {
        frame.flag(3, found);
        frame.bytes(2, digest);
        frame.bytes(1, record);
      },
    },
    background: false,
    needsJoined: false,
  },
  merge: {
    field: 4,
    bytesMax: ({ key, record }) => key.byteLength + record.byteLength,
    write: (frame, { key, record, origin, sync, receiverMark }) => {
      frame.fixed(6, receiverMark);
      frame.flag(5, sync);
      frame.number(3, origin);
      frame.bytes(2, record);
      frame.bytes(1, key);
    },
    reply: {
      name: 'merged',
      field: 3,
      bytesMax: ({ record }) => record?.byteLength ?? 0,
      write: (frame, { changed, synced, record }) => {
        if (record !== undefined) frame.bytes(3, record);
        frame.flag(2, synced);
        frame.flag(1, changed);
      },
    },
    background: false,
    needsJoined: false,
  },
  relay: {
    field: 25,
    bytesMax: ({ key, record }) => key.byteLength + record.byteLength,
    write: (frame, { key, record, sync, wanted }) => {
      frame.number(4, wanted);
      frame.flag(3, sync);
      frame.bytes(2, record);
      frame.bytes(1, key);
    },
    reply: {
      name: 'relayed',
      field: 25,
      bytesMax: ({ replicas }) => replicas.reduce((bytes, { node }) => bytes + node.length * 3 + 8, 0),
      write: encodedBy(RecordRelayed),
    },
    background: false,
    needsJoined: false,
  },
  forwarded: {
    field: 5,
    bytesMax: ({ operation, region }) => operation.byteLength + (region?.length ?? 0) * 3,
    write: (frame, { operation, region }) => {
      if (region !== undefined) frame.text(2, region);
      frame.bytes(1, operation);
    },
    reply: { name: 'operationResult', field: 4, ...alreadyEncoded },
    background: false,
    needsJoined: true,
  },
  find: {
    field: 6,
    bytesMax: ({ key, requestId }) => key.byteLength + requestId.byteLength,
    write: (frame, { key, requestId }) => {
      frame.bytes(2, requestId);
      frame.bytes(1, key);
    },
    reply: { name: 'found', field: 6, bytesMax: () => 48, write: encodedBy(FoundWrite) },
    background: false,
    needsJoined: false,
  },
  keepHint: {
    field: 7,
    // A UTF-16 code unit takes at most three bytes in UTF-8.
    bytesMax: ({ target, key, record }) => target.length * 3 + key.byteLength + record.byteLength,
    write: (frame, { target, key, record, targetMark }) => {
      frame.fixed(4, targetMark);
      frame.bytes(3, record);
      frame.bytes(2, key);
      frame.text(1, target);
    },
    reply: { name: 'hintKept', field: 7, bytesMax: () => 0, write: encodedBy(HintKept) },
    background: false,
    needsJoined: false,
  },
  readTree: {
    field: 8,
    bytesMax: ({ parents }) => parents.length * 5,
    write: encodedBy(ReadTree),
    reply: {
      name: 'treeHashes',
      field: 8,
      bytesMax: ({ hashes }) => hashes.byteLength + 24,
      write: encodedBy(TreeHashes),
    },
    background: true,
    needsJoined: false,
  },
  listLeaf: {
    field: 9,
    bytesMax: ({ leaves, after }) => leaves.length + after.byteLength,
    write: encodedBy(ListLeaf),
    reply: {
      name: 'leafEntries',
      field: 9,
      bytesMax: ({ entries }) => {
        let bytes = 0;
        for (const { key, digest } of entries) bytes += key.byteLength + digest.byteLength + 16;
        return bytes;
      },
      write: encodedBy(LeafEntries),
    },
    background: true,
    needsJoined: false,
  },
  endComparison: {
    field: 10,
    bytesMax: () => 0,
    write: encodedBy(EndComparison),
    reply: {
      name: 'comparisonEnded',
      field: 10,
      bytesMax: ({ collected, fences, promises }) => {
        let bytes = collected.length * 16;
        for (const { nodeId } of fences) bytes += nodeId.length * 3 + 48;
        return bytes + promises.length * 48;
      },
      write: encodedBy(ComparisonEnded),
    },
    background: true,
    needsJoined: true,
  },
  tellMap: {
    field: 11,
    bytesMax: ({ map }) => map.length * 3,
    write: encodedBy(TellMap),
    reply: { name: 'toldMap', field: 11, bytesMax: ({ map }) => map.length * 3, write: encodedBy(ToldMap) },
    background: false,
    unplaced: true,
    needsJoined: false,
  },
  voteOnMap: {
    field: 12,
    bytesMax: ({ map }) => map.length * 3 + 32,
    write: encodedBy(VoteOnMap),
    reply: {
      name: 'mapVote',
      field: 12,
      bytesMax: ({ accepted, map }) => (accepted.length + map.length) * 3 + 64,
      write: encodedBy(MapVote),
    },
    background: false,
    unplaced: true,
    needsJoined: true,
  },
  readChange: {
    field: 13,
    bytesMax: () => 0,
    write: encodedBy(ReadChange),
    reply: {
      name: 'changeProgress',
      field: 13,
      bytesMax: ({ waitsFor }) => waitsFor.length * 3 + 96,
      write: encodedBy(ChangeProgress),
    },
    background: false,
    unplaced: true,
    needsJoined: false,
  },
  readRange: {
    field: 14,
    bytesMax: ({ after }) => after.byteLength + 16,
    write: encodedBy(ReadRange),
    reply: {
      name: 'recordRange',
      field: 14,
      bytesMax: ({ entries }) =>
        entries.reduce((bytes, { key, record }) => bytes + key.byteLength + record.byteLength + 16, 0),
      write: (frame, { entries, more }) => {
        frame.flag(2, more);
        for (const { key, record } of entries.toReversed()) {
          const end = frame.at;
          frame.bytes(2, record);
          frame.bytes(1, key);
          frame.close(1, end);
        }
      },
    },
    background: true,
    needsJoined: false,
  },
  readHistory: {
    field: 27,
    bytesMax: ({ key, requests, after }) => key.byteLength + requests.byteLength + after.byteLength + 40,
    write: encodedBy(ReadHistory),
    reply: {
      name: 'historyPage',
      field: 27,
      bytesMax: ({ entries, gaps, next }) =>
        36 * entries.length + 24 * gaps.length + (next?.byteLength ?? 0) + 8,
      write: encodedBy(HistoryPage),
    },
    background: true,
    needsJoined: false,
  },
  askOwner: {
    field: 15,
    bytesMax: ({ key, record }) => key.byteLength + record.byteLength + 80,
    write: (frame, call) => {
      if (call.recalls !== undefined) frame.bytes(14, call.recalls);
      frame.fixed(13, call.leaderProcess);
      frame.fixed(12, call.leaderStore);
      frame.number(11, call.partition);
      frame.number(10, call.replication);
      frame.fixed(9, call.revision);
      frame.fixed(8, call.stamp);
      frame.fixed(7, call.mends);
      frame.flag(6, call.stampOnly);
      frame.bytes(5, call.record);
      frame.fixed(4, call.round);
      frame.bytes(3, call.key);
      frame.fixed(2, call.store);
      frame.number(1, call.step);
    },
    reply: {
      name: 'ownerAnswer',
      field: 15,
      bytesMax: ({ record, history }) =>
        record.byteLength + 48 + (history === undefined ? 0 : 24 * (history.gaps.length + 2)),
      write: (frame, response) => {
        if (response.history !== undefined) {
          const end = frame.at;
          encodedBy(HistoryLookup)(frame, response.history);
          frame.close(9, end);
        }
        frame.fixed(8, response.damage);
        frame.fixed(7, response.leaderProcess);
        frame.fixed(6, response.leaderStore);
        frame.fixed(5, response.round);
        frame.fixed(4, response.floor);
        frame.bytes(3, response.record);
        frame.fixed(2, response.stamp);
        frame.number(1, response.kind);
      },
    },
    background: false,
    // Wait until the peers have confirmed that this store wasn't rolled back, because a rollback could erase Paxos promises.
    needsJoined: true,
  },
  leadKey: {
    field: 16,
    bytesMax: ({ operation, key }) => operation.byteLength + key.byteLength + 48,
    write: (frame, call) => {
      frame.fixed(6, call.damage);
      frame.fixed(5, call.damagedStore);
      frame.flag(4, call.relay);
      frame.fixed(3, call.replaces);
      frame.bytes(2, call.key);
      frame.bytes(1, call.operation);
    },
    reply: {
      name: 'keyLed',
      field: 16,
      bytesMax: ({ result, leader }) => result.byteLength + leader.length * 3 + 16,
      write: (frame, { led, result, leader, round }) => {
        frame.fixed(4, round);
        frame.text(3, leader);
        frame.bytes(2, result);
        frame.flag(1, led);
      },
    },
    background: false,
    needsJoined: true,
  },
  scanPartition: {
    field: 17,
    bytesMax: ({ from, to, further }) => from.byteLength + to.byteLength + further.length * 5 + 40,
    write: encodedBy(ScanPartition),
    reply: {
      name: 'scannedPartition',
      field: 17,
      bytesMax: scannedBytesMax,
      write: encodedBy(ScannedPartition),
    },
    background: true,
    needsJoined: false,
  },
  followChanges: {
    field: 18,
    bytesMax: ({ from, to, homes: replicas, after, region }) =>
      replicas.reduce(
        (bytes, replica) => bytes + replica.length + 4,
        from.byteLength +
          to.byteLength +
          after.byteLength +
          (region === undefined ? 0 : region.length + 8) +
          64,
      ),
    write: encodedBy(FollowChanges),
    reply: {
      name: 'followedChanges',
      field: 18,
      bytesMax: ({ entries, after, others }) =>
        entries.reduce(
          (bytes, { key, record }) => bytes + key.byteLength + record.byteLength + 16,
          after.byteLength + others.length * 96 + 80,
        ),
      write: encodedBy(FollowedChanges),
    },
    background: false,
    needsJoined: false,
  },
  barrierStep: {
    field: 26,
    bytesMax: ({ without }) => namesBytesMax(without),
    write: encodedBy(BarrierStep),
    reply: {
      name: 'barrierProgress',
      field: 26,
      bytesMax: ({ waitsFor, unreachable }) => namesBytesMax([waitsFor, ...unreachable]) + 32,
      write: encodedBy(BarrierProgress),
    },
    background: false,
    needsJoined: true,
  },
  readHealth: {
    field: 19,
    bytesMax: ({ nodeIds }) => namesBytesMax(nodeIds),
    write: encodedBy(ReadHealth),
    reply: { name: 'memberHealth', field: 19, ...alreadyEncoded },
    background: false,
    unplaced: true,
    needsJoined: false,
  },
};

function namesBytesMax(names: readonly string[]): number {
  return names.reduce((bytes, name) => bytes + name.length * 3 + 4, 0);
}

function scannedBytesMax({ records, through, further }: ScannedPartition): number {
  let bytes = through.byteLength + 40;
  for (const { key, record, digest } of records)
    bytes += key.byteLength + record.byteLength + digest.byteLength + 24;
  for (const page of further) bytes += scannedBytesMax(page);
  return bytes;
}

const failure: Message<ReplicaError> = {
  field: 5,
  bytesMax: ({ message }) => message.length * 3,
  write: encodedBy(ReplicaError),
};

/** The reply encoders by name. Any call may return an error. */
const replies: { [name: string]: Message<unknown> } = { error: failure as Message<unknown> };
for (const { reply } of Object.values(peerCalls)) replies[reply.name] = reply as Message<unknown>;

export function replicaError(kind: ReplicaError_Kind, message: string, mapVersion = 0): ReplyBody {
  return { $case: 'error', value: { kind, message, layoutVersion: mapVersion } };
}

/** Returns a slight overestimate of a call's encoded size. */
export function callBytes(call: CallBody): number {
  return envelopeBytes + messageOf(call).bytesMax(call.value);
}

/** Returns a slight overestimate of a reply's encoded size. */
export function replyBytes(reply: ReplyBody): number {
  return envelopeBytes + replyMessageOf(reply).bytesMax(reply.value);
}

export function messageOf(call: CallBody): Message<CallBody['value']> {
  return peerCalls[call.$case] as Message<CallBody['value']>;
}

export function replyMessageOf(reply: ReplyBody): Message<unknown> {
  return replies[reply.$case] as Message<unknown>;
}
