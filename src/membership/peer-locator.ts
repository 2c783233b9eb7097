/**
 * Finds members that have moved to another address. This doesn't require a quorum.
 *
 * While a member is unreachable, this node tries every other address that it knows for the member. These come from the member's
 * handshake, gossip, the configuration, the cluster map and the `--join` seeds. This node switches to an address only if the member
 * has just responded there, and never switches away from a process that is up. A stale address is therefore harmless, and a second
 * process with the same node ID can't take over from the first. `copy-guard.ts` excludes processes that run on a copy of a member's disk.
 *
 * `learned-addresses.ts` finds a member that has kept its host name, but has a new IP address.
 */

import type { Config } from '../config/config.ts';
import type { NodeContext } from '../context/node-context.ts';
import type { Alarm } from '../core/alarm.ts';
import { membersOf } from '../core/cluster-map/cluster-map.ts';
import {
  decodeAddress,
  encodeAddress,
  isSameAddress,
  type MemberAddress,
} from '../core/cluster-map/member-address.ts';
import { areForeignPeers, seemsForeign } from '../core/cluster-uid.ts';
import { hostPort } from '../core/host-port.ts';
import type { NodeId } from '../core/identity.ts';
import { isSameProcess } from '../core/store-process.ts';
import type { Network, StreamAddresses } from '../env/network.ts';
import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import type { Rejection } from '../peer-link/hello.ts';
import { identify } from '../peer-link/identify.ts';
import type { PeerAddress } from '../peer-link/peer-sockets.ts';
import type { IdentityStore } from '../storage/stores/identity-store.ts';
import type { CopyGuard } from './copy-guard.ts';
import { addressEntry } from './gossip/node-gossip.ts';
import { LearnedAddresses, type MemberView } from './learned-addresses.ts';

export interface PeerLocatorDependencies extends Pick<NodeContext, 'env' | 'log' | 'layout'> {
  readonly network: Network;
  readonly hello: () => Hello;
  /** Called when a nonmember responds at a known address. That node may have a newer cluster map. */
  readonly onMismatch: (hello: Hello) => void;
  /** Returns the replica ID of the member's last known store. */
  readonly lastStoreOf: (node: string) => number | undefined;
  readonly copies: Pick<
    CopyGuard,
    'rejectionOf' | 'vouchFor' | 'lastAddressOf' | 'learnedAddressOf' | 'saveLearnedAddresses'
  >;
  /** Persists the new addresses of members that have moved. */
  readonly identity: Pick<IdentityStore, 'peerAddresses' | 'savePeerAddresses'>;
}

export interface PeerView extends MemberView {
  /** Returns the reason to reject a store that is outdated or was rolled back. */
  checkStore(hello: Hello): string | undefined;
}

type Endpoint = Pick<MemberAddress, 'host' | 'peerPort'>;

/** The delay between two probes of one address. */
const retryMs = 1_000;
/**
 * How long the duplicate ID alarm stays active after a duplicate process is rejected. The duplicate retries more often than this,
 * so the alarm stays active until the duplicate is stopped.
 */
const duplicateAlarmMs = 10_000;

export class PeerLocator {
  readonly learned: LearnedAddresses;
  readonly #deps: PeerLocatorDependencies;
  readonly #view: PeerView;
  readonly #configured: ReadonlyMap<string, MemberAddress>;
  readonly #seeds: readonly Endpoint[];
  #mapped: ReadonlyMap<string, MemberAddress> = new Map();
  /**
   * The last alternative address that each member advertised. An address is recorded only if it differs from
   * the one that this node is using.
   */
  readonly #announced = new Map<string, MemberAddress>();
  /** For each endpoint, a function that cancels the probe in flight or the delay before the next probe. */
  readonly #probes = new Map<string, () => void>();
  readonly #duplicates = new Map<string, { readonly hello: Hello; readonly atMs: number }>();
  #saved: string;
  #isRunning = false;

  /** Restores the persisted member addresses into the cluster layout. */
  constructor(dependencies: PeerLocatorDependencies, view: PeerView, config: Config) {
    this.#deps = dependencies;
    this.#view = view;
    this.learned = new LearnedAddresses(
      { ...dependencies, accepts: (hello) => this.#isInPlace(hello) },
      view,
      config,
    );
    this.#configured = new Map((config.founding ?? config).members.map((member) => [member.id, member]));
    this.#seeds = config.join;
    const { layout, identity } = dependencies;
    this.#saved = identity.peerAddresses ?? '{}';
    for (const [node, text] of Object.entries(JSON.parse(this.#saved) as Record<string, string>)) {
      const address = decodeAddress(text);
      if (address !== undefined && layout.isMember(node)) layout.relocate(node, address);
    }
  }

  start(): void {
    this.#isRunning = true;
    this.learned.start();
    this.membersChanged();
  }

  close(): void {
    this.#isRunning = false;
    this.learned.close();
    for (const cancel of this.#probes.values()) cancel();
  }

  /** Must be called when the cluster map or an address changes. */
  membersChanged(): void {
    if (!this.#isRunning) return;
    const { layout, identity, log } = this.#deps;
    this.#mapped = new Map(membersOf(layout.map).map((member) => [member.id, member]));
    for (const node of this.#announced.keys()) if (!layout.isMember(node)) this.#announced.delete(node);
    const moved = [...layout.relocated].map(([node, address]) => [node, encodeAddress(address)]);
    const text = JSON.stringify(Object.fromEntries(moved));
    // A failed save is only logged at debug level, because the store's own listeners report the failure and stop the node.
    if (text !== this.#saved)
      identity
        .savePeerAddresses(text)
        .catch((error) => log.debug({ error }, 'failed to save peer addresses'));
    this.#saved = text;
    this.learned.membersChanged();
    this.#searchAll();
  }

  /**
   * Saves the address that a member advertised in its handshake. Returns the reason to reject the handshake, if any. `own` is this
   * node's handshake on the same channel.
   */
  admit(hello: Hello, own: Hello): Rejection | undefined {
    const { nodeId: node } = hello;
    const rejection = this.#deps.copies.rejectionOf(hello);
    if (rejection !== undefined) return rejection;
    if (seemsForeign(hello, own, this.#deps.lastStoreOf(node))) {
      const refusal =
        `"${node}" has an unknown data store and different member addresses than "${own.nodeId}", so it may belong to another cluster ` +
        'with the same ID. If it belongs to this cluster, configure the same members on both nodes';
      return { refusal };
    }
    const address = decodeAddress(hello.address);
    if (address === undefined || isSameAddress(address, this.#deps.layout.member(node))) return undefined;
    this.#announced.set(node, address);
    this.search(node);
    const duplicate = this.#duplicateAlarm(hello)?.summary;
    if (duplicate === undefined) return undefined;
    this.#duplicates.set(node, { hello, atMs: this.#deps.env.clock.monotonicMs() });
    return { refusal: duplicate };
  }

  /** Records the addresses of an incoming connection whose handshake has passed every check. */
  accepted(hello: Hello, addresses: StreamAddresses): void {
    this.learned.accepted(hello, addresses);
    if (this.isClaimedElsewhere(hello.nodeId)) this.search(hello.nodeId);
  }

  /** Returns true if a process has claimed the member's ID from an address other than the current one. */
  isClaimedElsewhere(node: string): boolean {
    const { layout } = this.#deps;
    const address = this.#announced.get(node);
    return address !== undefined && layout.isMember(node) && !isSameAddress(address, layout.member(node));
  }

  /** One alarm for each node ID that two running processes claim. */
  get alarms(): readonly Alarm[] {
    const sinceMs = this.#deps.env.clock.monotonicMs() - duplicateAlarmMs;
    return [...this.#duplicates.values()].flatMap(({ hello, atMs }) =>
      atMs < sinceMs ? [] : (this.#duplicateAlarm(hello) ?? []),
    );
  }

  /** Probes the member's other candidate addresses. Must be called when the member's state or its candidate addresses change. */
  search(node: string): void {
    const { layout } = this.#deps;
    if (!this.#isRunning || !layout.isMember(node) || node === layout.self.id) return;
    this.learned.search(node as NodeId);
    const process = this.#view.processOf(node);
    // Even a member that is up may have changed its client port or host name.
    const candidates = process === undefined ? this.#candidatesOf(node) : [decodeAddress(process.address)];
    const current = layout.member(node);
    for (const address of candidates) {
      if (address !== undefined && !isSameAddress(address, current)) this.#probe(address);
    }
    if (process !== undefined) return;
    // DNS may not lead to the announced address yet, so also try its port at the IP address that the member has connected from.
    const announced = this.#announced.get(node);
    const source = announced && this.learned.sourceFor(node as NodeId, announced.host);
    if (announced && source && !isSameEndpoint(announced, current))
      this.#probe(announced, { host: source, port: announced.peerPort, node });
    const last = this.#deps.copies.lastAddressOf(node);
    if (last !== undefined && !isSameEndpoint(last, current)) this.#probe(last);
    for (const seed of this.#seeds) {
      if (!layout.members.some((member) => isSameEndpoint(member, seed))) this.#probe(seed);
    }
  }

  #searchAll(): void {
    for (const { id } of this.#deps.layout.others) this.search(id);
  }

  #candidatesOf(node: string): readonly (MemberAddress | undefined)[] {
    return [
      this.#announced.get(node),
      decodeAddress(this.#view.gossip().get(node, addressEntry)),
      this.#configured.get(node),
      this.#mapped.get(node),
    ];
  }

  #probe(endpoint: Endpoint, dialed: PeerAddress = { host: endpoint.host, port: endpoint.peerPort }): void {
    const name = hostPort(dialed);
    if (this.#probes.has(name)) return;
    const { network, env } = this.#deps;
    const { timers } = env;
    const cancel = identify({ network, timers }, dialed, (hello) => {
      const pause = timers.after(retryMs, () => {
        this.#probes.delete(name);
        this.#searchAll();
      });
      this.#probes.set(name, () => pause.cancel());
      if (hello !== undefined) this.#found(hello, endpoint);
    });
    this.#probes.set(name, cancel);
  }

  /** Handles a probe response. The node at the endpoint may not be the expected one. */
  #found(hello: Hello, endpoint: Endpoint): void {
    const { layout, log, onMismatch, copies } = this.#deps;
    const { nodeId: node } = hello;
    const own = this.#deps.hello();
    if (hello.clusterId !== own.clusterId || areForeignPeers(hello, own) || node === own.nodeId) return;
    if (this.#seeds.some((seed) => isSameEndpoint(seed, endpoint))) copies.vouchFor(hello);
    if (copies.rejectionOf(hello) !== undefined) return;
    if (!layout.isMember(node)) {
      onMismatch(hello);
      return;
    }
    const process = this.#view.processOf(node);
    if (
      seemsForeign(hello, own, this.#deps.lastStoreOf(node)) ||
      (process !== undefined && !isSameProcess(process, hello))
    )
      return;
    const address = decodeAddress(hello.address);
    const before = layout.member(node);
    if (address === undefined || isSameAddress(address, before)) return;
    if (!isSameEndpoint(address, endpoint)) {
      this.#announced.set(node, address);
      this.search(node);
      return;
    }
    log.info(
      { peer: node, clientPort: address.clientPort },
      `${node} has a new address: ${textOf(address)} (was ${textOf(before)})`,
    );
    layout.relocate(node, address);
  }

  /** Returns true if a probed process belongs to this cluster, and has the address that this node already has for it. */
  #isInPlace(hello: Hello): boolean {
    const { layout, copies } = this.#deps;
    const own = this.#deps.hello();
    const address = decodeAddress(hello.address);
    return (
      hello.clusterId === own.clusterId &&
      !areForeignPeers(hello, own) &&
      !seemsForeign(hello, own, this.#deps.lastStoreOf(hello.nodeId)) &&
      (address === undefined || isSameEndpoint(address, layout.member(hello.nodeId))) &&
      copies.rejectionOf(hello) === undefined &&
      this.#view.checkStore(hello) === undefined
    );
  }

  /** Describes the conflict if another process with the same node ID is up at another address. */
  #duplicateAlarm(hello: Hello): Alarm | undefined {
    const { nodeId: node } = hello;
    const process = this.#view.processOf(node);
    const address = decodeAddress(hello.address);
    if (process === undefined || address === undefined || isSameProcess(process, hello)) return undefined;
    const current = this.#deps.layout.member(node);
    if (isSameEndpoint(address, current)) return undefined;
    return {
      summary:
        `two processes are running with node ID ${node}: the one at ${textOf(address)} is rejected while the one at ${textOf(current)} ` +
        'is up. Stop one of them',
      problem: `Two processes are running with node ID ${node}. The cluster uses the one at ${textOf(current)} and rejects the one at ${textOf(address)}.`,
      remedy: "Stop the process that you don't need.",
      peer: node,
    };
  }
}

function isSameEndpoint(one: Endpoint, other: Endpoint): boolean {
  return one.host === other.host && one.peerPort === other.peerPort;
}

function textOf({ host, peerPort }: Endpoint): string {
  return hostPort({ host, port: peerPort });
}
