/**
 * Chooses a founding record with the Paxos that also chooses cluster maps. The calls use joining streams, because an empty store has
 * no links to its peers.
 */

import { softwareVersion } from '../../config/software-version.ts';
import type { NodeContext } from '../../context/node-context.ts';
import type { MapMember } from '../../core/cluster-map/cluster-map.ts';
import { decodeFoundingRecord, type FoundingRecord } from '../../core/cluster-uid.ts';
import { newestFormat } from '../../core/format-numbers.ts';
import { nodeId } from '../../core/identity.ts';
import { isOneMachine } from '../../core/layout/machines.ts';
import type { Network } from '../../env/network.ts';
import {
  FoundingCall,
  type FoundingVote,
  WaitRequest,
  WaitResponse,
} from '../../gen/kindred/peer/v1/peer.ts';
import { layoutDigestOf } from '../../membership/own-hello.ts';
import { handshakeTimeoutMs } from '../../peer-link/hello.ts';
import type { IdentityStore } from '../../storage/stores/identity-store.ts';
import { isLoneRegion } from '../core/founding-rules.ts';
import {
  type AcceptorState,
  accept,
  decodeVotes,
  encodeVotes,
  prepare,
  votesOn,
} from '../core/paxos/acceptor.ts';
import { ballotAbove } from '../core/paxos/ballot.ts';
import { BallotCount } from '../core/paxos/ballot-count.ts';

export interface ElectionDependencies extends Pick<NodeContext, 'env' | 'log' | 'layout'> {
  readonly network: Network;
  readonly identity: IdentityStore;
}

export type Target = Pick<MapMember, 'id' | 'host' | 'peerPort'>;

/** If no process of the member has taken the call, `isAbsent` is set, and `refusal` says why. */
export type CallResult = WaitResponse & { readonly isAbsent?: boolean };

/** The extra time for a member that is busy, or whose name is slow to resolve. Neither shows that the member is absent. */
const busyMs = 3 * handshakeTimeoutMs;

/** The two elections are separate Paxos instances, because they have different quorums. */
const instances = { founding: 1, upgrade: 2 } as const;

export class FoundingElection {
  readonly #deps: ElectionDependencies;
  readonly #isUpgrade: boolean;
  /** See `FoundingCall.needs_init`. */
  readonly #needsInit: boolean;
  #digest = { origin: '', text: '' };
  #state: AcceptorState;
  #stored: Promise<void> = Promise.resolve();

  constructor(dependencies: ElectionDependencies, kind: keyof typeof instances, needsInit = false) {
    this.#deps = dependencies;
    this.#isUpgrade = kind === 'upgrade';
    this.#needsInit = needsInit;
    const { foundingVotes } = dependencies.identity;
    this.#state = votesOn(instances[kind], (foundingVotes && decodeVotes(foundingVotes)) || []);
  }

  get layoutDigest(): string {
    const { map, hash64 } = this.#deps.layout;
    if (this.#digest.origin !== map.origin)
      this.#digest = { origin: map.origin, text: layoutDigestOf(hash64, map.origin) };
    return this.#digest.text;
  }

  /** Resolves once the vote is durable, or with `undefined` if the call belongs to another election. Rejects with EngineError. */
  async vote(call: FoundingCall): Promise<FoundingVote | undefined> {
    const isOwn = call.isUpgrade === this.#isUpgrade && call.layoutDigest === this.layoutDigest;
    return isOwn ? await this.#vote(call.ballot, call.record) : undefined;
  }

  /**
   * Runs one ballot, on which this node and all the `others` must agree. The caller makes sure that they are a quorum. Returns the
   * chosen record, or `undefined` if the ballot failed. Rejects with EngineError.
   */
  async propose(others: readonly FoundingVote[], signal: AbortSignal): Promise<FoundingRecord | undefined> {
    const { env, layout, identity } = this.#deps;
    const self = { node: layout.self.id, store: identity.replicaId };
    const voters = [self, ...others.map((vote) => ({ node: nodeId(vote.nodeId), store: vote.store }))];
    const own: FoundingRecord = {
      clusterUid: env.random.id53().toString(16).padStart(14, '0'),
      founders: this.#isUpgrade ? [] : voters.map(({ store }) => store),
      isLone: isOneMachine(layout.members),
      isLoneRegion: isLoneRegion(
        layout.members,
        voters.map(({ node }) => node),
      ),
      requiresUid: !this.#isUpgrade,
      ...(!this.#isUpgrade && { voters, format: newestFormat }),
    };
    if (others.length === 0) return own;
    const heard = Math.max(this.#state.promised, ...others.map(({ promised }) => promised));
    const ballot = ballotAbove(heard, self, layout.members);
    const count = new BallotCount(ballot, { voters, needed: voters.length }, JSON.stringify(own));
    const targets = others.map((vote) => layout.member(vote.nodeId));
    const votesFor = async (record: string): Promise<FoundingVote[]> => {
      const asking = targets.map(async (each) => (await this.ask(each, signal, { ballot, record })).vote);
      const votes = await Promise.all([this.#vote(ballot, record), ...asking]);
      return votes.filter((vote): vote is FoundingVote => vote?.promised === ballot);
    };
    for (const { nodeId: node, store, acceptedBallot, accepted } of await votesFor(''))
      count.promised(
        nodeId(node),
        store,
        acceptedBallot === 0 ? undefined : { ballot: acceptedBallot, map: accepted },
      );
    const { step } = count;
    if (step.kind === 'prepare') return undefined;
    for (const vote of await votesFor(step.map))
      if (vote.accepted === step.map) count.accepted(nodeId(vote.nodeId), vote.store);
    return count.step.kind === 'decided' ? decodeFoundingRecord(step.map) : undefined;
  }

  /** Sends one call. Never rejects. */
  ask(
    { id, host, peerPort }: Target,
    signal: AbortSignal,
    call?: Partial<FoundingCall>,
  ): Promise<CallResult> {
    const { env, layout, network } = this.#deps;
    const { promise, resolve } = Promise.withResolvers<CallResult>();
    const fail = (refusal: string, isAbsent = true): void => resolve({ refusal, map: '', isAbsent });
    const giveUp = (): void => fail('no response');
    if (signal.aborted) {
      giveUp();
      return promise;
    }
    // A signal of its own keeps the listeners of a large cluster below the limit at which Node.js warns.
    const ended = AbortSignal.any([signal]);
    ended.addEventListener('abort', giveUp);
    const stream = network.dial({ host, port: peerPort, node: id }, 'joining');
    let timer = env.timers.after(handshakeTimeoutMs, () => {
      if (stream.isConnected?.() || stream.lookupProblem?.()?.isPending)
        timer = env.timers.after(busyMs, () => fail('no response', stream.isConnected?.() !== true));
      else giveUp();
    });
    stream.onClose((error) => fail(error?.message ?? 'no response'));
    stream.onFrame((frame) => {
      try {
        const response = WaitResponse.decode(frame);
        if ((response.vote?.nodeId ?? id) === id) resolve(response);
        else fail(`its address leads to ${response.vote?.nodeId}`);
      } catch (error) {
        fail(`invalid response: ${(error as Error).message}`);
      }
    });
    const { self, map } = layout;
    const founding = FoundingCall.create({
      ...call,
      layoutDigest: this.layoutDigest,
      isUpgrade: this.#isUpgrade,
      needsInit: this.#needsInit,
    });
    const caller = { ...self, nodeId: self.id, clusterId: map.clusterId, softwareVersion, diskFree: 0 };
    stream.send(WaitRequest.encode({ ...caller, founding }).finish());
    return promise.finally(() => {
      ended.removeEventListener('abort', giveUp);
      timer.cancel();
      stream.close();
    });
  }

  async #vote(ballot: number, record: string): Promise<FoundingVote> {
    const { layout, identity } = this.#deps;
    const before = this.#state;
    const { state } =
      record === '' || ballot === 0 ? prepare(before, ballot) : accept(before, ballot, record);
    this.#state = state;
    if (state !== before) this.#stored = identity.saveFoundingVotes(encodeVotes([state]));
    await this.#stored;
    return {
      nodeId: layout.self.id,
      store: identity.replicaId,
      promised: state.promised,
      acceptedBallot: state.accepted?.ballot ?? 0,
      accepted: state.accepted?.map ?? '',
    };
  }
}
