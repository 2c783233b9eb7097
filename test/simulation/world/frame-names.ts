/** Describes frames for the trace. This code runs only when tracing is enabled. */

import { grants } from '../../../src/coordinator/core/claim-table.ts';
import { decodeMap } from '../../../src/core/cluster-map/cluster-map.ts';
import { readRecordKey } from '../../../src/core/layout/record-key.ts';
import type { PeerChannel } from '../../../src/env/network.ts';
import {
  AskOwner_Step,
  ExchangeRequest,
  ExchangeResponse,
  GossipRequest,
  GossipResponse,
  HeartbeatRequest,
  HeartbeatResponse,
  Origin,
  OwnerAnswer_Kind,
  type ReplicaCall,
  type ReplicaReply,
} from '../../../src/gen/kindred/peer/v1/peer.ts';
import { KeyStep } from '../../../src/gen/kindred/peer/v1/transaction.ts';
import { Operation } from '../../../src/gen/kindred/v1/kv.ts';
import { textOfKey } from '../../workload/key-text.ts';

export interface FrameName {
  readonly text: string;
  /** The keys in the frame, as `bucket/key`. */
  readonly keys: readonly string[];
}

/** The most calls and replies to list in one line. The rest are only counted. */
const shownMax = 12;
/** The most descriptions to cache for frames in flight. */
const namesMax = 4_096;

/** Describes the frames of one connection. */
export class FrameNames {
  readonly #channel: PeerChannel;
  /** The key of each call, because replies don't include it. */
  readonly #keyOfCall = new Map<number, string>();
  readonly #names = new Map<Uint8Array, FrameName>();

  constructor(channel: PeerChannel) {
    this.#channel = channel;
  }

  describe(frame: Uint8Array, direction: 'request' | 'reply'): FrameName {
    let name = this.#names.get(frame);
    if (name === undefined) {
      if (this.#names.size >= namesMax) this.#names.clear();
      name = this.#nameOf(frame, direction);
      this.#names.set(frame, name);
    }
    return name;
  }

  #nameOf(frame: Uint8Array, direction: 'request' | 'reply'): FrameName {
    try {
      if (this.#channel === 'gossip') return this.#gossip(frame, direction);
      if (this.#channel === 'data' || this.#channel === 'background')
        return direction === 'request' ? this.#calls(frame) : this.#replies(frame);
      if (direction === 'request') {
        const { sequence, hello, probe } = HeartbeatRequest.decode(frame);
        const asks = probe.length === 0 ? '' : ` asks to probe ${probe.join(', ')}`;
        return { text: `heartbeat ${sequence}${hello === undefined ? '' : ' with hello'}${asks}`, keys: [] };
      }
      const { sequence, hello, probed } = HeartbeatResponse.decode(frame);
      if (probed.length > 0) {
        const found = probed.map(
          ({ nodeId, reachable }) => `${nodeId} ${reachable ? 'reached' : 'not reached'}`,
        );
        return { text: `heartbeat probe: ${found.join(', ')}`, keys: [] };
      }
      return { text: `heartbeat ${sequence} acknowledged${responseTo(hello)}`, keys: [] };
    } catch {
      return { text: `${frame.byteLength} bytes that do not decode`, keys: [] };
    }
  }

  #gossip(frame: Uint8Array, direction: 'request' | 'reply'): FrameName {
    if (direction === 'request') {
      const { digests, deltas } = GossipRequest.decode(frame);
      const text = `gossip: ${digests?.members.length ?? 0} digests, ${deltas?.members.length ?? 0} deltas`;
      return { text, keys: [] };
    }
    const { deltas, wanted } = GossipResponse.decode(frame);
    const text = `gossip response: ${deltas?.members.length ?? 0} deltas, ${wanted?.members.length ?? 0} wanted`;
    return { text, keys: [] };
  }

  #calls(frame: Uint8Array): FrameName {
    const { calls, hello } = ExchangeRequest.decode(frame);
    const parts = calls.map((call) => this.#call(call));
    return nameOf(hello === undefined ? '' : `hello of ${hello.nodeId}`, parts);
  }

  #replies(frame: Uint8Array): FrameName {
    const { replies, hello } = ExchangeResponse.decode(frame);
    return nameOf(
      responseTo(hello).trimStart(),
      replies.map((reply) => this.#reply(reply)),
    );
  }

  #call({ id, call }: ReplicaCall): FrameName {
    const key = keyOf(call);
    if (key !== undefined) {
      if (this.#keyOfCall.size >= namesMax) this.#keyOfCall.clear();
      this.#keyOfCall.set(id, key);
    }
    return { text: `${verbOf(call)} ${key ?? '?'} (#${id})`, keys: key === undefined ? [] : [key] };
  }

  #reply({ id, reply }: ReplicaReply): FrameName {
    const key = this.#keyOfCall.get(id);
    return { text: `${resultOf(reply)} ${key ?? '?'} (#${id})`, keys: key === undefined ? [] : [key] };
  }
}

function nameOf(handshake: string, parts: readonly FrameName[]): FrameName {
  const shown = parts.slice(0, shownMax).map(({ text }) => text);
  if (handshake !== '') shown.unshift(handshake);
  if (parts.length > shownMax) shown.push(`${parts.length - shownMax} more`);
  return {
    text: shown.length === 0 ? 'nothing' : shown.join(', '),
    keys: parts.flatMap(({ keys }) => keys),
  };
}

function responseTo(hello: { readonly accepted: boolean; readonly refusal: string } | undefined): string {
  if (hello === undefined) return '';
  return hello.accepted ? ' hello accepted' : ` hello rejected: ${hello.refusal}`;
}

const originNames: Readonly<Record<number, string>> = {
  [Origin.ORIGIN_HINT]: ' from a hint',
  [Origin.ORIGIN_READ_REPAIR]: ' as a repair',
  [Origin.ORIGIN_RESTORE]: ' to replace a corrupt record',
  [Origin.ORIGIN_ANTI_ENTROPY]: ' by anti-entropy',
};

function verbOf(call: ReplicaCall['call']): string {
  switch (call?.$case) {
    case 'read':
      return call.value.digestOnly ? 'read digest' : 'read';
    case 'merge':
      return `merge${call.value.sync ? ' synced' : ''}${originNames[call.value.origin] ?? ''}`;
    case 'relay':
      return `relay${call.value.sync ? ' synced' : ''} to ${call.value.wanted} replicas`;
    case 'forwarded':
      return `forward ${Operation.decode(call.value.operation).op?.$case ?? 'nothing'}`;
    case 'find':
      return 'find write';
    case 'claim':
      return `claim ${call.value.requestIds.length} IDs${call.value.processes.length > 0 ? ' everywhere' : ''} of`;
    case 'releaseClaims':
      return `release ${call.value.abandoned.length} abandoned and ${call.value.completed.length} completed claims`;
    case 'readAttempts':
      return 'read attempts';
    case 'noteImport':
      return 'note import of';
    case 'copyClaims':
      return 'copy claims';
    case 'keepHint':
      return `keep hint for ${call.value.target} of`;
    case 'readTree':
      return `read tree level ${call.value.level} of ${call.value.parents.length} parents`;
    case 'listLeaf':
      return `list leaves ${call.value.partition}/${call.value.leaves.join()}`;
    case 'endComparison':
      return 'end anti-entropy';
    case 'tellMap':
      return `send map ${decodeMap(call.value.map)?.number ?? '(request)'}`;
    case 'voteOnMap':
      return `${call.value.map === '' ? 'prepare' : 'accept'} map ${call.value.number}, ballot ${call.value.ballot}`;
    case 'readChange':
      return 'read change';
    case 'barrierStep':
      return `barrier step ${call.value.step}`;
    case 'readHealth':
      return 'read health';
    case 'lockWaiters':
      return `lock waiters: ${call.value.waiting.length} waiting, ${call.value.left.length} left`;
    case 'wakeWaiter':
      return `wake waiter ${call.value.id}`;
    case 'adminCall':
      return `call ${call.value.method}`;
    case 'askWitness':
      return `witness step ${call.value.step}`;
    case 'readDigests':
      return `read ${call.value.keys.length} digests`;
    case 'mergeRecords':
      return `merge ${call.value.entries.length} records`;
    case 'readHistory':
      return 'read request history';
    case 'readRange':
      return `read range of partition ${call.value.partition}`;
    case 'scanKeys':
      return 'scan keys';
    case 'scanPartition':
      return `scan partition ${call.value.partition}`;
    case 'askOwner':
      return ownerSteps[call.value.step] ?? 'acceptor request';
    case 'leadKey': {
      const { operation, key } = call.value;
      if (operation.length > 0 && key.length > 0) return `step ${KeyStep.decode(operation).step?.$case}`;
      return operation.length === 0 ? 'tend' : `lead ${Operation.decode(operation).op?.$case ?? 'nothing'}`;
    }
    case 'followChanges':
      return `follow changes, step ${call.value.step}, after ${call.value.position}`;
    case undefined:
      return 'unknown call';
  }
}

const ownerSteps: Readonly<Record<number, string>> = {
  [AskOwner_Step.STEP_PROMISE]: 'promise',
  [AskOwner_Step.STEP_BATCH]: 'batch',
  [AskOwner_Step.STEP_JOURNAL]: 'journal',
  [AskOwner_Step.STEP_APPLY]: 'apply',
  [AskOwner_Step.STEP_FORGET]: 'forget',
  [AskOwner_Step.STEP_SHOW]: 'show',
  [AskOwner_Step.STEP_STORE]: 'store',
  [AskOwner_Step.STEP_REMOVE]: 'remove',
};

function keyOf(call: ReplicaCall['call']): string | undefined {
  if (call === undefined) return undefined;
  if (call.$case === 'forwarded' || (call.$case === 'leadKey' && call.value.key.length === 0)) {
    const { op } = Operation.decode(call.value.operation);
    const key = op?.$case === 'transact' ? undefined : op?.value.key;
    return key === undefined ? undefined : `${key.bucket === '' ? 'default' : key.bucket}/${utf8(key.key)}`;
  }
  if (!('key' in call.value)) return undefined;
  const name = readRecordKey(call.value.key);
  return name === undefined ? undefined : `${name.bucket}/${textOfKey(name)}`;
}

function resultOf(reply: ReplicaReply['reply']): string {
  switch (reply?.$case) {
    case 'stored':
      if (!reply.value.found) return 'absent';
      return reply.value.record.length === 0 ? 'digest of' : 'record of';
    case 'merged':
      return `merged${reply.value.changed ? '' : ' (nothing new)'}${reply.value.synced ? ' synced' : ''}`;
    case 'relayed':
      return `relayed to ${reply.value.replicas.map(({ node }) => node).join()}`;
    case 'operationResult':
      return 'result of';
    case 'error':
      return `error ${reply.value.kind} (${reply.value.message}) for`;
    case 'found':
      return reply.value.found ? 'found write of' : 'no such write of';
    case 'claimed':
      return `${grants[reply.value.grant - 1]} claim of`;
    case 'claimsReleased':
      return 'claims released';
    case 'importNoted':
      return 'import noted';
    case 'attemptPage':
      return 'a page of attempts';
    case 'claimCopy':
      return `${reply.value.tags.length} claims and ${reply.value.gaps.length} gaps`;
    case 'hintKept':
      return reply.value.stored ? 'hint kept of' : 'no room for a hint of';
    case 'treeHashes':
      return reply.value.ready ? `${reply.value.hashes.length / 8} tree hashes` : 'trees not ready';
    case 'leafEntries':
      return `${reply.value.entries.length} leaf entries`;
    case 'comparisonEnded':
      return 'anti-entropy ended';
    case 'toldMap':
      return `map ${decodeMap(reply.value.map)?.number}`;
    case 'mapVote':
      return `${reply.value.granted ? 'granted' : 'not granted'}, promised ${reply.value.promised}`;
    case 'barrierProgress':
      return reply.value.done ? 'barrier step done' : `barrier waits: ${reply.value.waitsFor}`;
    case 'lockWaitersQueued':
      return reply.value.leads ? 'waiters queued' : 'no lock queue';
    case 'waiterWoken':
      return 'waiter woken';
    case 'adminResult':
      return 'admin result';
    case 'memberHealth':
      return 'health';
    case 'changeProgress':
      return reply.value.done ? 'change done' : `change waits: ${reply.value.waitsFor}`;
    case 'witnessReport':
      return reply.value.problem || `${reply.value.keys.length} locked keys`;
    case 'recordDigests':
      return `${reply.value.digests.length} digests`;
    case 'recordsMerged':
      return 'merged records';
    case 'historyPage':
      return 'request history';
    case 'recordRange':
      return `${reply.value.entries.length} records`;
    case 'scannedKeys':
      return `${reply.value.rows.length} bytes of a scan`;
    case 'scannedPartition':
      return `${reply.value.records.length} records of a scan`;
    case 'ownerAnswer':
      return reply.value.kind === OwnerAnswer_Kind.KIND_DONE
        ? 'done for'
        : `acceptor returns ${reply.value.kind} for`;
    case 'keyLed':
      return reply.value.led ? 'led' : `leader is ${reply.value.leader || 'not known'} for`;
    case 'followedChanges':
      return reply.value.lost ? 'changes lost' : `${reply.value.entries.length} changes`;
    case undefined:
      return 'unknown reply';
  }
}

function utf8(bytes: Uint8Array): string {
  return new TextDecoder().decode(bytes);
}
