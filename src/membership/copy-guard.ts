/**
 * Keeps a copy of a data directory from acting as the member that it was copied from, by the rule in `core/address-history.ts`. A
 * store that may be a copy also looks for its original before it starts.
 */

import { type Config, canonicalMembers } from '../config/config.ts';
import type { NodeContext } from '../context/node-context.ts';
import { membersOf } from '../core/cluster-map/cluster-map.ts';
import { decodeAddress, type MemberAddress } from '../core/cluster-map/member-address.ts';
import { hostPort } from '../core/host-port.ts';
import { shellWord } from '../core/shell-words.ts';
import type { Timer } from '../env/env.ts';
import { type FrameStream, type Network, NetworkError } from '../env/network.ts';
import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import type { Rejection } from '../peer-link/hello.ts';
import { identify } from '../peer-link/identify.ts';
import { EngineError } from '../storage/engine.ts';
import type { IdentityStore } from '../storage/stores/identity-store.ts';
import {
  type AddressHistory,
  type Arrival,
  areAllNew,
  type Endpoint,
  hasMoved,
  isSameDirectory,
  originalOf,
  type Place,
  type Sighting,
  withSighting,
} from './core/address-history.ts';
import type { HeartbeatsDependencies } from './liveness/heartbeats.ts';

export interface CopyGuardDependencies extends Pick<NodeContext, 'env' | 'log' | 'layout'> {
  readonly network: Network;
  readonly hello: () => Hello;
  readonly identity: Pick<IdentityStore, 'addressHistory' | 'location' | 'saveAddressHistory' | 'suspend'>;
}

type GuardedDependencies = Pick<
  HeartbeatsDependencies,
  'hello' | 'network' | 'onMismatch' | 'onMark' | 'onCopy'
>;

/** The delay before saving a change that matters soon. It combines the changes of many peers into one write. */
const saveSoonMs = 1_000;
/** The delay before saving watermarks that have only advanced. */
const saveLaterMs = 60_000;
const isolationText =
  'this node and all the peers in its configuration have new addresses, and its data may be a copy, so it will not contact the old ones. ' +
  'To move the nodes one at a time, restart this one with the current addresses of its peers';

export class CopyGuard {
  readonly #deps: CopyGuardDependencies;
  readonly #gossipedAddressOf: (node: string) => string | undefined;
  readonly #stored: AddressHistory | undefined;
  readonly #own: Omit<AddressHistory, 'abandoned' | 'sightings'>;
  readonly #abandoned = new Map<string, Place>();
  readonly #sightings = new Map<string, readonly Sighting[]>();
  #learned: AddressHistory['learned'];
  #state: 'starting' | 'joined' | 'closed' = 'starting';
  #save: { readonly timer: Timer; readonly delayMs: number } | undefined;

  constructor(
    dependencies: CopyGuardDependencies,
    gossipedAddressOf: (node: string) => string | undefined,
    config: Config,
  ) {
    this.#deps = dependencies;
    this.#gossipedAddressOf = gossipedAddressOf;
    const { layout, identity } = dependencies;
    const text = identity.addressHistory;
    const stored = text === undefined ? undefined : (JSON.parse(text) as AddressHistory);
    const hello = dependencies.hello();
    const endpoint = endpointOf(layout.self);
    // A node that has joined took `config.members` from the cluster map.
    const members = config.join.length === 0 ? config.members : (config.founding?.members ?? []);
    this.#stored = stored;
    this.#own = {
      clusterId: hello.clusterId,
      lineage: stored?.lineage ?? lineageOf(hello),
      location: identity.location,
      endpoint,
      arrivedAtMark: stored?.endpoint === endpoint ? stored.arrivedAtMark : hello.openedAtMark,
      configured: [...members.map(placeOf), ...config.join.map((seed) => placeOf({ ...seed, id: '' }))],
    };
    // What a store saw before it was separated from its cluster says nothing about its new peers.
    for (const seen of stored?.clusterId === hello.clusterId ? stored.sightings : [])
      this.#sightings.set(seen.node, [...this.#sightingsOf(seen.node), seen]);
    for (const place of stored?.abandoned ?? []) this.#abandon(place);
    this.#abandoned.delete(keyOf(placeOf(layout.self)));
  }

  /** Returns the dependencies through which the peer channels apply the rule. */
  guarded(onMismatch: HeartbeatsDependencies['onMismatch']): GuardedDependencies {
    const { network } = this.#deps;
    return {
      hello: () => this.#hello(),
      network: {
        listen: (address, accept) => network.listen(address, accept),
        // Don't even dial, because the handshake would announce this node to the original cluster.
        dial: (address, channel) => {
          const place = { node: address.node ?? '', endpoint: `${address.host}:${address.port}` };
          return this.#isAbandoned(place) ? this.#refusedStream(place) : network.dial(address, channel);
        },
      },
      // A mismatch makes this node fetch the caller's cluster map.
      onMismatch: (caller) => {
        if (this.rejectionOf(caller) === undefined) onMismatch(caller);
      },
      onMark: (peer, mark) => this.#heard(peer, mark),
      onCopy: (reason) => this.#rejected(reason),
    };
  }

  /** Must finish before the node listens or dials. Rejects with EngineError if the original of this store is running. */
  async start(): Promise<void> {
    const { layout } = this.#deps;
    const stored = this.#stored;
    await this.#requireNoOriginal();
    if (stored !== undefined && stored.endpoint !== this.#own.endpoint) {
      const own = { node: layout.self.id, endpoint: stored.endpoint };
      const old = [own, ...stored.configured, ...stored.sightings, ...this.#relocated(), ...this.#mapped()];
      if (this.#listsNoneOf(old) && !isSameDirectory(stored, this.#own)) this.#leave(old);
    }
    this.#followMap();
    layout.onChange(() => this.#followMap());
  }

  /** Records the new address. Until the peers have accepted it, every start counts as the first one at this address. */
  joined(): void {
    if (this.#state !== 'starting') return;
    this.#state = 'joined';
    this.#saveNow();
  }

  close(): void {
    if (this.#save !== undefined) this.#saveNow();
    this.#state = 'closed';
  }

  /** Returns the reason to reject a process that must not be taken for the member that it names. */
  rejectionOf(hello: Hello): Rejection | undefined {
    const arrival = arrivalOf(hello);
    if (arrival === undefined || hello.clusterId !== this.#own.clusterId) return undefined;
    const { node, endpoint } = arrival;
    const sightings = this.#sightingsOf(node);
    if (this.#isAbandoned(arrival)) {
      if (!hasMoved(sightings, arrival)) return { refusal: this.#abandonedText(arrival) };
      this.vouchFor(hello);
    }
    const original = originalOf(sightings, arrival, this.#configuredAt(node));
    // A cluster that starts over at new addresses has left its originals behind, and its copies can be of different ages.
    if (original === undefined || this.#isAbandoned(original)) return undefined;
    return {
      refusal: `the data directory of ${node} at ${textOf(endpoint)} is a copy: ${node} has run at ${textOf(original.endpoint)} since the copy was made`,
      copy: true,
    };
  }

  /** Returns where a store that has provably just moved last saw a member. Without a stored map, nothing else has that address. */
  lastAddressOf(node: string): Pick<MemberAddress, 'host' | 'peerPort'> | undefined {
    const stored = this.#stored;
    if (stored === undefined || stored.endpoint === this.#own.endpoint || !isSameDirectory(stored, this.#own))
      return undefined;
    const seen = this.#sightingsOf(node).at(-1);
    if (seen === undefined || this.#isAbandoned(seen)) return undefined;
    const { host, port } = addressAt(seen.endpoint);
    return { host, peerPort: port };
  }

  /** Returns the IP address at which the previous process was reaching a member. A copy gets none, because it leads to the original cluster. */
  learnedAddressOf(node: string): string | undefined {
    const { learned, clusterId, endpoint } = this.#stored ?? {};
    if (learned === undefined || clusterId !== this.#own.clusterId || endpoint !== this.#own.endpoint)
      return undefined;
    return learned.replicaId === this.#deps.hello().replicaId ? learned.addresses[node] : undefined;
  }

  saveLearnedAddresses(addresses: Readonly<Record<string, string>>): void {
    const { replicaId } = this.#deps.hello();
    this.#learned = Object.keys(addresses).length === 0 ? undefined : { replicaId, addresses };
    this.#saveAfter(0);
  }

  /** Adds advice to a reason why peers are missing, if this node avoids the address at which it last saw one. */
  addCause(reason: string): string {
    const latest = [...this.#sightings.values()].flatMap((sightings) => sightings.slice(-1));
    return latest.some((seen) => this.#abandoned.has(keyOf(seen))) ? `${reason}; ${isolationText}` : reason;
  }

  /** Stops avoiding the address of a process. Call it if the process has responded at the address of a seed. */
  vouchFor(hello: Hello): void {
    const arrival = arrivalOf(hello);
    if (arrival !== undefined && this.#abandoned.delete(keyOf(arrival))) this.#saveAfter(saveSoonMs);
  }

  /** A copy can take a member's place only while the member is down, so its last watermark must survive a restart of this node. */
  peerWentDown(): void {
    if (this.#save !== undefined) this.#saveAfter(saveSoonMs);
  }

  #hello(): Hello {
    const { lineage, arrivedAtMark } = this.#own;
    return { ...this.#deps.hello(), lineage, arrivedAtMark };
  }

  /** Records a watermark that an accepted process has reported. */
  #heard(hello: Hello, mark: number): void {
    const before = this.#sightingsOf(hello.nodeId);
    const last = before.at(-1);
    if (last?.replicaId === hello.replicaId && last.mark >= mark) return;
    const arrival = arrivalOf(hello);
    if (arrival === undefined) return;
    this.#sightings.set(arrival.node, withSighting(before, arrival, mark, this.#configuredAt(arrival.node)));
    const isSame = last?.replicaId === arrival.replicaId && last.endpoint === arrival.endpoint;
    this.#saveAfter(isSame ? saveLaterMs : saveSoonMs);
  }

  /** Stops the store, because a peer has rejected it as a copy. */
  #rejected(reason: string): void {
    const { identity, log } = this.#deps;
    this.close();
    identity
      .suspend(this.#copyError(reason))
      .catch((error: unknown) => log.error({ error }, 'failed to shut down the store cleanly'));
  }

  /**
   * Asks the previous address for the original. A copy that has kept its address, such as a cloned machine, asks that address. This
   * node isn't listening yet, so it can't find itself.
   */
  async #requireNoOriginal(): Promise<void> {
    const own = this.#hello();
    const { endpoint } = this.#stored ?? this.#mapped().find(({ node }) => node === own.nodeId) ?? this.#own;
    if (own.openedAtMark === 0 || (endpoint === this.#own.endpoint && own.formerReplicaId === 0)) return;
    const { network, env } = this.#deps;
    const found = await new Promise<Hello | undefined>((resolve) => {
      identify({ network, timers: env.timers }, addressAt(endpoint), resolve);
    });
    if (found?.clusterId === own.clusterId && found.nodeId === own.nodeId && lineageOf(found) === own.lineage)
      throw this.#copyError(
        `this data directory is a copy of ${own.nodeId}, which is running at ${textOf(endpoint)}`,
      );
  }

  /** A map that still lists this node at an old address may list the original cluster. */
  #followMap(): void {
    const { layout } = this.#deps;
    for (const node of this.#sightings.keys()) if (!layout.isMember(node)) this.#sightings.delete(node);
    const mapped = this.#mapped();
    const own = mapped.find(({ node }) => node === layout.self.id);
    if (own === undefined || own.endpoint === this.#own.endpoint) return;
    if (this.#abandoned.has(keyOf(own))) for (const place of mapped) this.#abandon(place);
    else if (this.#stored === undefined) {
      // The store has no address history yet, so only the map knows the old addresses.
      const old = [...mapped, ...this.#relocated()];
      if (this.#listsNoneOf([...old, ...canonicalMembers(layout.map.origin).map(placeOf)])) this.#leave(old);
    }
    this.#saveAfter(saveSoonMs);
  }

  /** Ignores the shards of this machine, which always move together. */
  #listsNoneOf(old: readonly Place[]): boolean {
    const { self, machines } = this.#deps.layout;
    const isPeer = ({ node, endpoint }: Place): boolean =>
      endpoint !== this.#own.endpoint && (self.machine === undefined || machines.get(node) !== self.machine);
    return areAllNew(this.#own.configured.filter(isPeer), old);
  }

  #leave(old: readonly Place[]): void {
    for (const place of old) this.#abandon(place);
    this.#deps.log.info(isolationText);
  }

  #abandon({ node, endpoint }: Place): void {
    if (node !== '') this.#abandoned.set(keyOf({ node, endpoint }), { node, endpoint });
  }

  #isAbandoned(place: Place): boolean {
    if (this.#abandoned.size === 0 || !this.#abandoned.has(keyOf(place))) return false;
    // Gossip isn't stored, so it lists only the processes that this node's side of the cluster has accepted.
    const gossiped = decodeAddress(this.#gossipedAddressOf(place.node));
    const isVouchedFor =
      (gossiped !== undefined && endpointOf(gossiped) === place.endpoint) ||
      this.#own.configured.some(
        ({ node, endpoint }) => endpoint === place.endpoint && (node === '' || node === place.node),
      );
    if (isVouchedFor) this.#abandoned.delete(keyOf(place));
    return !isVouchedFor;
  }

  #abandonedText({ node, endpoint }: Place): string {
    return (
      `${this.#deps.layout.self.id} was started with new addresses for itself and its peers, so it avoids the old address of ${node}, ` +
      `${textOf(endpoint)}, which may belong to the cluster that it was copied from. If ${node} has not moved, configure that address for it`
    );
  }

  #refusedStream(place: Place): FrameStream {
    const error = new NetworkError('unreachable', this.#abandonedText(place));
    return {
      send: () => false,
      onFrame: () => {},
      onDrain: () => {},
      onClose: (listener) => this.#deps.env.timers.endOfTick(() => listener(error)),
      close: () => {},
    };
  }

  #copyError(reason: string): EngineError {
    return new EngineError(
      'left-behind',
      `${reason}. To run copies as a separate cluster, start each with a new --cluster-id and --set storage.copy_of=${shellWord(this.#own.clusterId)}. ` +
        `To replace ${this.#deps.layout.self.id}, stop the original and start this node with an empty data directory`,
    );
  }

  /** Map 1 comes from the current configuration, so it has no old addresses. */
  #mapped(): readonly Place[] {
    const { map } = this.#deps.layout;
    return map.number === 1 ? [] : membersOf(map).map(placeOf);
  }

  #relocated(): readonly Place[] {
    return [...this.#deps.layout.relocated].map(([id, address]) => placeOf({ id, ...address }));
  }

  #configuredAt(node: string): Endpoint | undefined {
    return this.#own.configured.find((place) => place.node === node)?.endpoint;
  }

  #sightingsOf(node: string): readonly Sighting[] {
    return this.#sightings.get(node) ?? [];
  }

  #history(): AddressHistory {
    const sightings = [...this.#sightings.values()].flat();
    return { ...this.#own, abandoned: [...this.#abandoned.values()], sightings, learned: this.#learned };
  }

  #saveAfter(delayMs: number): void {
    if (this.#state !== 'joined' || (this.#save !== undefined && this.#save.delayMs <= delayMs)) return;
    this.#save?.timer.cancel();
    this.#save = { delayMs, timer: this.#deps.env.timers.after(delayMs, () => this.#saveNow()) };
  }

  #saveNow(): void {
    const { identity, log } = this.#deps;
    this.#save?.timer.cancel();
    this.#save = undefined;
    // The store's own listeners report a failure and stop the node.
    identity
      .saveAddressHistory(JSON.stringify(this.#history()))
      .catch((error: unknown) => log.debug({ error }, 'failed to save the address history'));
  }
}

function arrivalOf(hello: Hello): Arrival | undefined {
  const address = decodeAddress(hello.address);
  const { nodeId: node, replicaId, arrivedAtMark = hello.openedAtMark } = hello;
  return (
    address && { node, endpoint: endpointOf(address), lineage: lineageOf(hello), replicaId, arrivedAtMark }
  );
}

/** Until a store has an address history, its replica IDs stand for its lineage. */
function lineageOf({ lineage, formerReplicaId, replicaId }: Hello): number {
  return lineage ?? (formerReplicaId || replicaId);
}

function endpointOf({ host, peerPort }: Pick<MemberAddress, 'host' | 'peerPort'>): Endpoint {
  return `${host}:${peerPort}`;
}

function placeOf(member: Pick<MemberAddress, 'host' | 'peerPort'> & { readonly id: string }): Place {
  return { node: member.id, endpoint: endpointOf(member) };
}

function keyOf({ node, endpoint }: Place): string {
  return `${node} ${endpoint}`;
}

function addressAt(endpoint: Endpoint): { readonly host: string; readonly port: number } {
  const colon = endpoint.lastIndexOf(':');
  return { host: endpoint.slice(0, colon), port: Number(endpoint.slice(colon + 1)) };
}

/** Formats an endpoint for a message. Its stored form has no brackets around an IPv6 address. */
function textOf(endpoint: Endpoint): string {
  return hostPort(addressAt(endpoint));
}
