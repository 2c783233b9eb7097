/**
 * Finds or founds the cluster of an empty store, by the rules in `core/founding-rules.ts`. This runs before the rest of the node
 * exists, so the store serves neither clients nor peers until it has a cluster.
 */

import type { Config } from '../../config/config.ts';
import { splitHostProblem } from '../../config/shared-hosts.ts';
import {
  type ClusterMap,
  decodeMap,
  type MapMember,
  memberIdsOf,
} from '../../core/cluster-map/cluster-map.ts';
import { decodeAddress } from '../../core/cluster-map/member-address.ts';
import { machineEntries } from '../../core/cluster-map/shards.ts';
import { decodeFoundingRecord, type FoundingRecord } from '../../core/cluster-uid.ts';
import { newestFormat } from '../../core/format-numbers.ts';
import { type NodeId, nodeId } from '../../core/identity.ts';
import { memberCountMax } from '../../core/layout/layout.ts';
import { machineCount, shortNames } from '../../core/layout/machines.ts';
import { regionsOf } from '../../core/layout/regions.ts';
import { sleep, within } from '../../env/async.ts';
import type { Timer } from '../../env/env.ts';
import type { FrameStream, Listener, Network, PeerChannel } from '../../env/network.ts';
import {
  ExchangeRequest,
  ExchangeResponse,
  type FoundingVote,
  HeartbeatRequest,
  type Hello,
  WaitRequest,
  WaitResponse,
} from '../../gen/kindred/peer/v1/peer.ts';
import { layoutDigestOf, ownHello } from '../../membership/own-hello.ts';
import { configurationDifferences, firstOccurrences, rejectionOf } from '../../peer-link/hello.ts';
import { isTooOld, tooOldText } from '../../previous-release/oldest-peer.ts';
import { firstMachine, foundingStep, type Offer } from '../core/founding-rules.ts';
import { type ElectionDependencies, FoundingElection, type Target } from './founding-election.ts';

export interface SearchDependencies extends ElectionDependencies {
  readonly config: Pick<Config, 'listen' | 'initialClusterState' | 'antiEntropy'>;
  /** Called with the reason after each round that leaves the store without a cluster, except in the first two seconds. */
  readonly onWaiting: (reason: string) => void;
}

interface Survey {
  readonly offers: Offer[];
  readonly votes: FoundingVote[];
  /** Why each of the remaining nodes gave neither. */
  readonly problems: Map<NodeId, string>;
  /** Whether one of those nodes is running, and hasn't said that it is empty. */
  mayHaveData: boolean;
}

/** How long a quorum waits for the other members. The members of an existing cluster redial a node within this time. */
const graceMs = 2_000;
/** Only the first voter proposes, until it has had this long to succeed. */
const firstVoterMs = 3 * graceMs;
/** How long the other members have to contradict the first one that offers a cluster. */
const secondOpinionMs = 1_000;
/** A round asks every member, so the pause between two rounds grows with the cluster. */
const pauseMs = 200;
const pauseMsPerMember = 30;
/** How long `init` waits for its round. An unreachable member delays a round, and the operator should learn which one it is. */
const initWaitMs = 2_000;
/** A member of an existing cluster that has dialed this node does so again within this time, unless it has stopped. */
const callerMs = 5 * graceMs;

export class ClusterSearch {
  readonly #deps: SearchDependencies;
  readonly #election: FoundingElection;
  readonly #mayFound: boolean;
  readonly #result = Promise.withResolvers<Offer>();
  readonly #ended = new AbortController();
  /** The running nodes that have taken this node for a member since the last round. The configuration may not list them. */
  readonly #callers = new Map<NodeId, Hello>();
  readonly #isNews = firstOccurrences(1_000);
  readonly #startedMs: number;
  /** Aborted to start the next round without a pause. */
  #pause = new AbortController();
  #voters: readonly NodeId[] = [];
  #quorumSinceMs: number | undefined;
  /** An operator's request to found the cluster. It holds for the next round only. */
  #request: PromiseWithResolvers<boolean> | undefined;
  /** The last node that has a cluster of this name, and has taken this node for a member. */
  #lastCaller: { readonly node: string; readonly atMs: number } | undefined;

  constructor(dependencies: SearchDependencies) {
    this.#deps = dependencies;
    this.#mayFound = dependencies.config.initialClusterState !== 'existing';
    this.#election = new FoundingElection(dependencies, 'founding', !this.#mayFound);
    this.#startedMs = dependencies.env.clock.monotonicMs();
  }

  /** Rejects with NetworkError, EngineError or the signal's reason. */
  async run(signal: AbortSignal): Promise<Offer> {
    const { config, layout, network } = this.#deps;
    if (this.#mayFound && layout.others.length === 0)
      return this.#founded(await this.#election.propose([], signal));
    const address = { ...config.listen, port: layout.self.peerPort };
    const listener = await network.listen(address, (channel, stream) => this.#accept(channel, stream));
    const searching = this.#search().catch(this.#result.reject);
    const abort = (): void => this.#result.reject(signal.reason);
    if (signal.aborted) abort();
    signal.addEventListener('abort', abort);
    try {
      return await this.#result.promise;
    } finally {
      signal.removeEventListener('abort', abort);
      this.#ended.abort();
      this.#pause.abort();
      await Promise.all([searching, listener.close()]);
    }
  }

  /** Asks all members again, and founds the cluster if every one is empty. Returns true if that has happened within a short time. */
  async init(): Promise<boolean> {
    if (this.#ended.signal.aborted) return false;
    this.#request ??= Promise.withResolvers();
    const { promise } = this.#request;
    this.#pause.abort();
    return (await within(this.#deps.env.timers, initWaitMs, promise)) && (await promise);
  }

  async #search(): Promise<void> {
    const { env, layout } = this.#deps;
    while (!this.#ended.signal.aborted) {
      this.#pause = new AbortController();
      const request = this.#request;
      this.#request = undefined;
      const offer = await this.#round(request !== undefined);
      request?.resolve(offer?.node === layout.self.id);
      if (offer !== undefined) return this.#result.resolve(offer);
      const delayMs = (pauseMs + pauseMsPerMember * layout.others.length) * (1 + env.random.fraction());
      await sleep(env.timers, delayMs, this.#pause.signal);
    }
  }

  async #round(isRequested: boolean): Promise<Offer | undefined> {
    const { config, env, layout } = this.#deps;
    const begunMs = env.clock.monotonicMs();
    const { offers, votes, problems, mayHaveData } = await this.#survey(layout.others);
    // The configured members come first, because a caller may be left over from a cluster that this one has replaced.
    if (offers.length === 0) offers.push(...(await this.#offersOfCallers()));
    if (this.#ended.signal.aborted) return undefined;
    this.#voters = [layout.self.id, ...votes.map((vote) => nodeId(vote.nodeId))];
    // This setting is how a region without a quorum serves before the others have started.
    const region = config.antiEntropy.syncEmptyStore ? undefined : layout.self.region;
    const step = foundingStep(layout.members, mayHaveData ? [] : this.#voters, offers, region);
    if (step.kind === 'enter') return step.offer;
    if (step.kind === 'conflict') return this.#report(conflictText(step.nodes), problems);
    if (!this.#mayFound) {
      const obstacle = zoneObstacle(layout.members) ?? this.#initObstacle(problems);
      if (isRequested && obstacle === undefined) return await this.#found(votes);
      return this.#report(obstacle ?? awaitingInitText, problems);
    }
    this.#quorumSinceMs = step.kind === 'found' ? (this.#quorumSinceMs ?? begunMs) : undefined;
    if (this.#quorumSinceMs === undefined)
      return this.#report(this.#absenceText(problems, mayHaveData), problems);
    const waitMs = this.#isFirstVoter ? (problems.size === 0 ? 0 : graceMs) : firstVoterMs;
    return env.clock.monotonicMs() < this.#quorumSinceMs + waitMs ? undefined : await this.#found(votes);
  }

  /**
   * An operator may repeat `cluster init` at any time, so a quorum is not enough: any member that is silent may hold the cluster. So may
   * a caller that the configuration doesn't list, even if this node can't enter its cluster.
   */
  #initObstacle(problems: Survey['problems']): string | undefined {
    if (problems.size > 0) {
      const absent = this.#namesOf(problems);
      return `the node has no data, and is waiting for ${absent}. Start ${absent} with the same configuration, or start this node with --join if the members or their addresses have changed. "kindred cluster init" can found a new cluster only once every member is up`;
    }
    const caller = this.#lastCaller;
    if (caller === undefined || this.#deps.env.clock.monotonicMs() > caller.atMs + callerMs) return undefined;
    return `the node has no data, and ${caller.node} takes it for a member of an existing cluster. Start this node with --join and the address of a member. If ${caller.node} is left over from a lost cluster, stop it instead`;
  }

  get #isFirstVoter(): boolean {
    return this.#voters.every((voter) => voter >= this.#deps.layout.self.id);
  }

  async #found(votes: readonly FoundingVote[]): Promise<Offer | undefined> {
    const { signal } = this.#ended;
    const record = await this.#election.propose(votes, signal);
    if (record === undefined) return undefined;
    // A voter that misses this gets the record in its next round.
    const call = { record: JSON.stringify(record) };
    await Promise.all(
      votes.map((vote) => this.#election.ask(this.#deps.layout.member(vote.nodeId), signal, call)),
    );
    return this.#founded(record);
  }

  #founded(record: FoundingRecord | undefined): Offer {
    const { self, map } = this.#deps.layout;
    return { node: self.id, map, record };
  }

  async #survey(targets: readonly Target[]): Promise<Survey> {
    const survey: Survey = { offers: [], votes: [], problems: new Map(), mayHaveData: false };
    const enough = new AbortController();
    const signal = AbortSignal.any([this.#ended.signal, enough.signal]);
    let timer: Timer | undefined;
    const askOne = async (target: Target): Promise<void> => {
      const { id: node } = target;
      const {
        vote,
        refusal,
        configuration,
        foundingRecord,
        isAbsent,
        map: text,
      } = await this.#election.ask(target, signal);
      const map = text === '' ? undefined : decodeMap(text);
      if (map !== undefined && this.#fits(map)) {
        survey.offers.push({ node, map, record: decodeFoundingRecord(foundingRecord) });
        timer ??= this.#deps.env.timers.after(secondOpinionMs, () => enough.abort());
      } else if (vote !== undefined) survey.votes.push(vote);
      else {
        survey.problems.set(node, refusal || this.#mismatch(node, configuration ?? map?.origin ?? ''));
        // Only an empty store sends its configuration.
        survey.mayHaveData ||= isAbsent !== true && configuration === undefined;
      }
    };
    await Promise.all(targets.map(askOne));
    timer?.cancel();
    return survey;
  }

  /** Map 1 is never stored, so this node's configuration must describe it. Later maps replace the configuration. */
  #fits({ number, partitions, origin }: ClusterMap): boolean {
    const { layout } = this.#deps;
    if (number > 1) return partitions === layout.partitions;
    return (
      origin === layout.map.origin || layoutDigestOf(layout.hash64, origin) === this.#election.layoutDigest
    );
  }

  async #offersOfCallers(): Promise<readonly Offer[]> {
    const { self } = this.#deps.layout;
    const targets: Target[] = [];
    for (const [node, hello] of this.#callers) {
      const address = decodeAddress(hello.address);
      if (address !== undefined) targets.push({ id: node, ...address });
    }
    this.#callers.clear();
    const { offers } = await this.#survey(targets);
    const listsBoth = (offer: Offer): boolean =>
      [offer.node, self.id].every((id) => memberIdsOf(offer.map).includes(id));
    return offers.filter(listsBoth);
  }

  #accept(channel: PeerChannel, stream: FrameStream): void {
    stream.onFrame((frame) => {
      const request = channel === 'joining' ? decoded(WaitRequest, frame) : undefined;
      const hello = helloIn(channel, frame);
      if (hello !== undefined && stream.impostor?.(hello.nodeId) === undefined)
        this.#calledBy(hello, channel, stream);
      // Every other caller retries after a closed stream.
      if (request?.founding === undefined || this.#ended.signal.aborted) return stream.close();
      const refusal = stream.impostor?.(request.nodeId);
      const responding =
        refusal === undefined ? this.#respond(request) : Promise.resolve({ refusal, configuration: '' });
      responding.then((response) => respond(stream, response), this.#result.reject);
    });
  }

  #calledBy(hello: Hello, channel: PeerChannel, stream: FrameStream): void {
    const { env, layout, identity, log } = this.#deps;
    const { clusterId } = layout.map;
    if (hello.clusterId === clusterId)
      this.#lastCaller = { node: hello.nodeId, atMs: env.clock.monotonicMs() };
    const own = ownHello(layout, identity, { clusterId, generation: 0, reads: newestFormat }).hello();
    // The caller's UID and its later maps are for this store to adopt, so they are not a reason to reject it.
    const adopted = {
      ...own,
      clusterUid: hello.clusterUid,
      requiresUid: false,
      ...(hello.mapNumber > 1 && { configuration: hello.configuration }),
    };
    const refusal = rejectionOf(hello, adopted, () => true);
    if (refusal !== undefined) {
      if (this.#isNews(refusal)) log.error({ peer: hello.nodeId }, `rejected ${hello.nodeId}: ${refusal}`);
      if (channel === 'data')
        stream.send(ExchangeResponse.encode(ExchangeResponse.create({ hello: { refusal } })).finish());
    } else if (this.#callers.size < memberCountMax) {
      this.#callers.set(nodeId(hello.nodeId), hello);
      this.#pause.abort();
    }
  }

  async #respond(request: WaitRequest): Promise<Partial<WaitResponse>> {
    const { nodeId: caller, founding } = request;
    const { layout, identity } = this.#deps;
    if (isTooOld(request.softwareVersion)) return { refusal: tooOldText(request) };
    if (!this.#mayFound && founding?.needsInit !== true)
      return { refusal: 'it is empty, and is waiting for "kindred cluster init"', configuration: '' };
    const vote = founding && (await this.#election.vote(founding));
    if (vote === undefined) return { configuration: layout.map.origin };
    const chosen = founding?.ballot === 0 ? decodeFoundingRecord(founding.record || undefined) : undefined;
    if (chosen?.founders.includes(identity.replicaId)) this.#result.resolve(this.#founded(chosen));
    else if (this.#isFirstVoter && caller > layout.self.id && !this.#voters.includes(nodeId(caller)))
      this.#pause.abort();
    return { vote };
  }

  #mismatch(node: NodeId, configuration: string): string {
    const { layout, log } = this.#deps;
    const own = { node: layout.self.id, configuration: layout.map.origin };
    const text = `configurations differ: ${configurationDifferences(own, { node, configuration }).join('; ')}`;
    if (this.#isNews(text)) log.error({ peer: node }, `cannot form a cluster with ${node}: ${text}`);
    return text;
  }

  #namesOf(problems: Survey['problems']): string {
    return shortNames(this.#deps.layout.members, [...problems.keys()].sort()).join(', ');
  }

  #absenceText(problems: Survey['problems'], mayHaveData: boolean): string {
    const { members } = this.#deps.layout;
    const absent = this.#namesOf(problems);
    const waiting = `the node has no data, and is waiting for ${absent} to found the cluster or to let it in`;
    const joining = 'If the members have changed, start this node with --join';
    if (mayHaveData) return `${waiting}. ${joining}`;
    const half =
      machineCount(members) % 2 === 0 ? `, or half of them including ${firstMachine(members)}` : '';
    const remedy =
      regionsOf(members).length > 1
        ? "start most of one region's machines with anti_entropy.sync_empty_store disabled"
        : 'list only the running machines in members, lower the replication to fit, and add the others later with --join';
    return `${waiting}. Start ${absent} with the same configuration. A new cluster needs a majority of its machines${half}. To found it with fewer, ${remedy}. ${joining}`;
  }

  #report(reason: string, problems: Survey['problems']): undefined {
    const { env, log, onWaiting } = this.#deps;
    // Members that start together shouldn't complain about each other.
    if (env.clock.monotonicMs() < this.#startedMs + graceMs) return;
    onWaiting(reason);
    if (this.#isNews(reason)) log.info(reason);
    for (const [peer, problem] of problems)
      if (this.#isNews(`${peer} ${problem}`)) log.info({ peer }, `waiting for ${peer}: ${problem}`);
  }
}

/**
 * Keeps empty members from founding a cluster while this node recovers or migrates its store. Returns a function that closes the peer
 * port again. A store that opens quickly needs no such help, because those members wait for `graceMs`.
 */
export function vetoFoundings(
  { config, env, layout, log }: Pick<SearchDependencies, 'config' | 'env' | 'layout' | 'log'>,
  network: () => Network,
): () => Promise<void> {
  let listening: Promise<Listener | undefined> | undefined;
  const accept = (channel: PeerChannel, stream: FrameStream): void =>
    stream.onFrame((frame) => {
      if (channel !== 'joining' || decoded(WaitRequest, frame)?.founding === undefined) stream.close();
      else respond(stream, { refusal: 'it is opening its store' });
    });
  const timer = env.timers.after(graceMs / 4, () => {
    listening = network()
      .listen({ ...config.listen, port: layout.self.peerPort }, accept)
      // If the problem persists, it stops the node once the store is open.
      .catch((error: unknown) => void log.debug({ error }, 'could not open the peer port early'));
  });
  return async () => {
    timer.cancel();
    await (await listening)?.close();
  };
}

function respond(stream: FrameStream, response: Partial<WaitResponse>): void {
  stream.send(WaitResponse.encode(WaitResponse.create(response)).finish());
  stream.close();
}

const awaitingInitText =
  'the node has no data, and is waiting for "kindred cluster init" to found a new cluster. If the cluster already exists, start this node with --join and the address of a member instead';

function zoneObstacle(members: readonly MapMember[]): string | undefined {
  const problem = splitHostProblem(machineEntries(members));
  return problem && `the node has no data, and cannot found a cluster in which ${problem}`;
}

function conflictText(nodes: readonly NodeId[]): string {
  return `the node has no data, and ${nodes.join(' and ')} belong to different clusters. Stop the one that this node should not join`;
}

/** Every member dials the data channel, while the control channel is redialed sooner. */
function helloIn(channel: PeerChannel, frame: Uint8Array): Hello | undefined {
  if (channel === 'data') return decoded(ExchangeRequest, frame)?.hello;
  return channel === 'control' ? decoded(HeartbeatRequest, frame)?.hello : undefined;
}

/** Returns `undefined` if the frame is malformed. */
function decoded<Message>(
  type: { decode(frame: Uint8Array): Message },
  frame: Uint8Array,
): Message | undefined {
  try {
    return type.decode(frame);
  } catch {
    return undefined;
  }
}
