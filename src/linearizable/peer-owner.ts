/** Owners of linearizable keys on other nodes: how questions and answers are encoded, and the handler that answers them. */

import { MalformedError } from '../core/binary.ts';
import type { PartitionId } from '../core/identity.ts';
import { copiesMax } from '../core/layout/owner-class.ts';
import type { OwnerQuery, OwnerReply, PromiseQuery } from '../core/linearizable/owner-query.ts';
import type { Leader } from '../core/linearizable/partition-promise.ts';
import {
  type AskOwner,
  AskOwner_Step,
  type OwnerAnswer,
  OwnerAnswer_Kind,
  ReplicaError_Kind,
} from '../gen/kindred/peer/v1/peer.ts';
import type { CallOutcome, ReplyBody } from '../peer-link/peer-calls.ts';
import type { PeerLink } from '../peer-link/peer-link.ts';
import type { PeerCallHandlers } from '../peer-link/served-calls.ts';
import type { AskedOwner, AskedResponse, OwnerClient, OwnRecords } from './owner-client.ts';

const nothing = new Uint8Array(0);

export class PeerOwner implements OwnerClient {
  readonly #link: Pick<PeerLink, 'call'>;

  constructor(link: Pick<PeerLink, 'call'>) {
    this.#link = link;
  }

  ask(asked: AskedOwner, timeoutMs: number, done: (response: AskedResponse) => void, placedBy: number): void {
    const call = { $case: 'askOwner', value: callOf(asked) } as const;
    this.#link.call(call, timeoutMs, (outcome) => done(responseOf(outcome)), placedBy);
  }
}

/** The values of fields that a step does not use. */
const unsaid: AskOwner = {
  step: AskOwner_Step.STEP_UNSPECIFIED,
  store: 0,
  key: nothing,
  round: 0,
  record: nothing,
  stampOnly: false,
  mends: 0,
  stamp: 0,
  revision: 0,
  replication: 0,
  partition: 0,
  leaderStore: 0,
  leaderProcess: 0,
};

function callOf({ key: { recordKey: key, replication, partition }, store, query }: AskedOwner): AskOwner {
  switch (query.kind) {
    case 'promise': {
      const { round, leader } = query;
      const asked = { store, round, replication, partition };
      const whose = { leaderStore: leader.store, leaderProcess: leader.process };
      return { ...unsaid, ...asked, ...whose, step: AskOwner_Step.STEP_PROMISE };
    }
    case 'show': {
      const { round, isStampEnough: stampOnly } = query;
      return { ...unsaid, step: AskOwner_Step.STEP_SHOW, store, key, round, stampOnly };
    }
    case 'store': {
      const { record, mends } = query;
      return { ...unsaid, step: AskOwner_Step.STEP_STORE, store, key, record, mends };
    }
    case 'remove': {
      const { round, stamp, revision } = query;
      return { ...unsaid, step: AskOwner_Step.STEP_REMOVE, store, key, round, stamp, revision };
    }
  }
}

function responseOf(outcome: CallOutcome): AskedResponse {
  switch (outcome.kind) {
    case 'not-sent': {
      const isConnected = outcome.reason !== 'closed' && outcome.reason !== 'not-connected';
      return isConnected ? { kind: 'busy' } : { kind: 'unanswered', isSent: false };
    }
    case 'timed-out':
      return { kind: 'unanswered', isSent: outcome.sent };
    case 'lost':
      return { kind: 'unanswered', isSent: true };
    case 'reply': {
      const { reply } = outcome;
      if (reply.$case === 'ownerAnswer') return replyOf(reply.value);
      if (reply.$case !== 'error') return { kind: 'unanswered', isSent: true };
      const { kind } = reply.value;
      if (kind === ReplicaError_Kind.KIND_WRONG_LAYOUT) return { kind: 'wrong-layout' };
      if (kind === ReplicaError_Kind.KIND_OVERLOADED) return { kind: 'busy' };
      return { kind: 'unanswered', isSent: kind === ReplicaError_Kind.KIND_STORAGE_FAILED };
    }
  }
}

function replyOf(response: OwnerAnswer): AskedResponse {
  const { kind, stamp, record, floor, round, damage: corruption } = response;
  switch (kind) {
    case OwnerAnswer_Kind.KIND_DONE:
      return { kind: 'done', stamp, floor, record: record.length === 0 ? undefined : record };
    case OwnerAnswer_Kind.KIND_REFUSED:
      return { kind: 'refused', round, leader: leaderOf(response) };
    case OwnerAnswer_Kind.KIND_DAMAGED:
      return { kind: 'damaged', damage: corruption };
    case OwnerAnswer_Kind.KIND_OTHER_STORE:
      return { kind: 'other-store' };
    default:
      return { kind: 'unanswered', isSent: true };
  }
}

/** `undefined`: not known. */
export function leaderOf({
  leaderStore: store,
  leaderProcess: process,
}: Pick<OwnerAnswer, 'leaderStore' | 'leaderProcess'>): Leader | undefined {
  return store === 0 ? undefined : { store, process };
}

// ---- The answering side

export interface OwnerCallsDependencies {
  readonly records: OwnRecords;
  /** The replica id of this node's store. */
  readonly store: number;
  /** Whether the store answers `other-store` to all leaders, so that it promises nothing: see store-rebuild.ts. Default: no. */
  readonly abstains?: () => boolean;
  /** Where a key is placed. Throws MalformedError for a key that is in no linearizable bucket. */
  readonly placeOf: (recordKey: Uint8Array) => AskedOwner['key'];
  /** The number of partitions. */
  readonly partitions: number;
}

const unsaidResponse: OwnerAnswer = {
  kind: OwnerAnswer_Kind.KIND_UNSPECIFIED,
  stamp: 0,
  record: nothing,
  floor: 0,
  round: 0,
  leaderStore: 0,
  leaderProcess: 0,
  damage: 0,
};

export function ownerCalls(deps: OwnerCallsDependencies): Required<Pick<PeerCallHandlers, 'askOwner'>> {
  const { records, placeOf } = deps;
  return {
    askOwner: (call) => {
      const isReader = call.step === AskOwner_Step.STEP_SHOW && call.round === 0;
      if (call.store !== deps.store || (!isReader && deps.abstains?.() === true))
        return wired({ kind: 'other-store' });
      const query = queryOf(call, deps.partitions);
      const { outcome, stored } =
        query.kind === 'promise'
          ? records.promise(
              { replication: call.replication, partition: call.partition as PartitionId },
              query,
            )
          : records.response(placeOf(call.key), query);
      const reply = wired(outcome);
      return stored === undefined ? reply : { reply, after: stored };
    },
  };
}

function queryOf(call: AskOwner, partitions: number): OwnerQuery | PromiseQuery {
  const { step, round, record, mends, stamp, revision } = call;
  switch (step) {
    case AskOwner_Step.STEP_PROMISE: {
      const leader = leaderOf(call);
      if (leader === undefined || round === 0 || call.partition >= partitions || call.replication > copiesMax)
        throw new MalformedError('a promise needs a round, a leader, a partition and a number of copies');
      return { kind: 'promise', round, leader };
    }
    case AskOwner_Step.STEP_SHOW:
      return { kind: 'show', round, isStampEnough: call.stampOnly };
    case AskOwner_Step.STEP_STORE:
      return { kind: 'store', record, mends };
    case AskOwner_Step.STEP_REMOVE:
      return { kind: 'remove', round, stamp, revision };
    default:
      throw new MalformedError(`owners know no step ${step}`);
  }
}

function wired(reply: OwnerReply): ReplyBody {
  return { $case: 'ownerAnswer', value: responseMessage(reply) };
}

function responseMessage(reply: OwnerReply): OwnerAnswer {
  switch (reply.kind) {
    case 'done': {
      const { stamp, floor, record = nothing } = reply;
      return { ...unsaidResponse, kind: OwnerAnswer_Kind.KIND_DONE, stamp, floor, record };
    }
    case 'refused': {
      const { round, leader } = reply;
      const whose = { leaderStore: leader?.store ?? 0, leaderProcess: leader?.process ?? 0 };
      return { ...unsaidResponse, kind: OwnerAnswer_Kind.KIND_REFUSED, round, ...whose };
    }
    case 'damaged':
      return { ...unsaidResponse, kind: OwnerAnswer_Kind.KIND_DAMAGED, damage: reply.damage };
    case 'other-store':
      return { ...unsaidResponse, kind: OwnerAnswer_Kind.KIND_OTHER_STORE };
  }
}
