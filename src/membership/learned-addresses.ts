/**
 * Reaches members whose host names lead to the wrong place, as they do while DNS still has a pod's old address.
 *
 * A member's IP address is learned from its accepted handshakes, from its gossip, or from this node's previous process. NAT, a proxy
 * or a second interface can make any of these useless, so they are only candidates. While the member is down, this node probes them,
 * and dials one instead of the name only if the member has responded there. TLS verifies the node's name as usual.
 *
 * The name remains the authority. This node keeps probing it, and returns to it as soon as the member responds there. A second process
 * with the same ID therefore can't displace the one that the name leads to, nor one that is still connected.
 */

import type { Config, MemberConfig } from '../config/config.ts';
import { isAddress, isLoopback } from '../config/host.ts';
import type { NodeContext } from '../context/node-context.ts';
import type { NodeId } from '../core/identity.ts';
import { isSameProcess } from '../core/store-process.ts';
import type { Network, StreamAddresses } from '../env/network.ts';
import type { HeartbeatResponse, Hello } from '../gen/kindred/peer/v1/peer.ts';
import type { Dialer } from '../peer-link/dialer.ts';
import { identify } from '../peer-link/identify.ts';
import type { CopyGuard } from './copy-guard.ts';
import type { GossipState } from './core/gossip-state.ts';
import { hasSameAddress } from './liveness/heartbeats.ts';

export interface LearnedAddressesDependencies extends Pick<NodeContext, 'env' | 'log' | 'layout'> {
  readonly network: Network;
  readonly copies: Pick<CopyGuard, 'learnedAddressOf' | 'saveLearnedAddresses'>;
  /** Returns true if this node would accept the process as the member that it names. */
  readonly accepts: (hello: Hello) => boolean;
}

export interface MemberView {
  /** Returns the handshake of the process at the member's current address, or `undefined` if the member is down. */
  processOf(node: string): Hello | undefined;
  gossip(): Pick<GossipState, 'get' | 'set'>;
  /** Returns the lasting outgoing connections to a member, whether or not they are established. */
  connectionsTo(node: NodeId): readonly Pick<Dialer<HeartbeatResponse>, 'peer' | 'reconnect'>[];
}

/** An address at which a member has responded, while its name hasn't led to it. */
interface Override {
  readonly member: MemberConfig;
  readonly address: string;
  process: Hello;
  /** False during the name's head start. */
  isInUse: boolean;
  warnAtMs: number;
}

/** The gossip entry in which a node publishes the IP address at which its peers reach it. */
export const ipEntry = 'ip';
/**
 * A name that works gets this long to connect before any probe is sent, and again before a probe's result is used. An ordinary restart
 * therefore causes no probes, and stays on the interface that the name selects.
 */
const headStartMs = 100;
/** The delay between two probes of one address. */
const retryMs = 1_000;
const warnEveryMs = 60_000;

export class LearnedAddresses {
  /** Dials a member at its learned address while one is in use. */
  readonly network: Network;
  readonly #deps: LearnedAddressesDependencies;
  readonly #view: MemberView;
  readonly #routes: Config['peers']['routes'];
  /** The source address of each member's last accepted handshake. */
  readonly #sources = new Map<NodeId, string>();
  readonly #overrides = new Map<string, Override>();
  /** For each member and host, a function that cancels the probe in flight or the delay before the next probe. */
  readonly #probes = new Map<string, () => void>();
  #isRunning = false;

  constructor(dependencies: LearnedAddressesDependencies, view: MemberView, config: Config) {
    this.#deps = dependencies;
    this.#view = view;
    this.#routes = config.peers.routes;
    const { network } = dependencies;
    this.network = {
      listen: (address, accept) => network.listen(address, accept),
      dial: (address, channel) => {
        const override = this.#overrides.get(address.node ?? '');
        const applies =
          override?.isInUse &&
          override.member.host === address.host &&
          override.member.peerPort === address.port;
        return network.dial(applies ? { ...address, host: override.address } : address, channel);
      },
    };
  }

  start(): void {
    this.#isRunning = true;
  }

  close(): void {
    this.#isRunning = false;
    for (const cancel of this.#probes.values()) cancel();
  }

  /** Must be called when the cluster map or a configured address changes. */
  membersChanged(): void {
    const { layout } = this.#deps;
    for (const node of this.#sources.keys()) if (!layout.isMember(node)) this.#sources.delete(node);
    for (const { member } of this.#overrides.values())
      if (!hasSameAddress(member, layout)) this.#drop(member.id);
  }

  /** Records the addresses of an incoming connection whose handshake has passed every check. */
  accepted(process: Hello, { local, remote }: StreamAddresses): void {
    const node = process.nodeId as NodeId;
    const { self, others } = this.#deps.layout;
    if (isName(self.host) && !isLoopback(local) && local !== this.#view.gossip().get(self.id, ipEntry)) {
      this.#view.gossip().set(ipEntry, local);
      for (const { id, host } of others) if (host === self.host) this.search(id);
    }
    this.#sources.set(node, remote);
    const override = this.#overrides.get(node);
    // The process that responded at the learned address is gone, so that address must not keep this node from trying the name.
    if (override && !isSameProcess(override.process, process) && !this.#isRival(node, process))
      this.#drop(node);
    // The member is evidently running, so don't wait for a probe that was sent before it started.
    if (this.#isCandidate(node, remote)) this.#probe(node, remote, headStartMs);
  }

  /** Returns the source address of the member's last accepted handshake, if it could stand for the name `host`. */
  sourceFor(node: NodeId, host: string): string | undefined {
    return isName(host) ? this.#sources.get(node) : undefined;
  }

  /** Probes the candidate addresses of a member that is down. Must be called when its state or its gossip changes. */
  search(node: NodeId): void {
    for (const address of this.#candidatesOf(node))
      if (!this.#probes.has(`${node} ${address}`)) this.#probe(node, address, headStartMs);
  }

  /** Returns none unless the member is down, and this node would dial its name directly. */
  #candidatesOf(node: NodeId): readonly string[] {
    const { layout, copies } = this.#deps;
    if (!this.#isRunning || !layout.isMember(node) || this.#view.processOf(node) !== undefined) return [];
    const { host, peerPort } = layout.member(node);
    if (!isName(host) || this.#routes.some((route) => route.host === host && route.peerPort === peerPort))
      return [];
    const gossip = this.#view.gossip();
    return [
      this.#overrides.get(node)?.address,
      this.#sources.get(node) ?? copies.learnedAddressOf(node),
      // The shards of a machine move together.
      gossip.get(host === layout.self.host ? layout.self.id : node, ipEntry),
    ].filter((address): address is string => address !== undefined && isAddress(address));
  }

  #isCandidate(node: NodeId, address: string): boolean {
    return this.#candidatesOf(node).includes(address);
  }

  /** Probes the name or a candidate address repeatedly, for as long as the result matters. */
  #probe(node: NodeId, host: string, delayMs: number): void {
    const { network, env, layout } = this.#deps;
    const { timers } = env;
    const key = `${node} ${host}`;
    const isNeeded = (): boolean =>
      this.#overrides.get(node)?.member.host === host || this.#isCandidate(node, host);
    this.#probes.get(key)?.();
    const timer = timers.after(delayMs, () => {
      if (!isNeeded()) return void this.#probes.delete(key);
      const cancel = identify(
        { network, timers },
        { host, port: layout.member(node).peerPort, node },
        (hello) => {
          this.#probe(node, host, retryMs);
          if (!isNeeded()) return;
          const process = hello?.nodeId === node && this.#deps.accepts(hello) ? hello : undefined;
          if (isName(host)) this.#nameProbed(node, process);
          else this.#addressProbed(node, host, process);
        },
      );
      this.#probes.set(key, cancel);
    });
    this.#probes.set(key, () => timer.cancel());
  }

  #addressProbed(node: NodeId, address: string, process: Hello | undefined): void {
    const { env, layout } = this.#deps;
    const before = this.#overrides.get(node);
    if (before?.address === address) {
      if (process !== undefined) before.process = process;
      else this.#drop(node);
      return;
    }
    if (process === undefined || this.#isRival(node, process)) return;
    // One address is enough for a process that has several.
    if (before !== undefined && isSameProcess(before.process, process)) return;
    const member = layout.member(node);
    const warnAtMs = env.clock.monotonicMs() + warnEveryMs;
    const override: Override = { member, address, process, isInUse: false, warnAtMs };
    this.#overrides.set(node, override);
    this.#probe(node, member.host, 0);
    env.timers.after(headStartMs, () => this.#use(override));
  }

  #use(override: Override): void {
    const { member, address, process } = override;
    const { id: node } = member;
    if (!this.#isRunning || this.#overrides.get(node) !== override) return;
    if (this.#view.processOf(node) !== undefined || this.#isRival(node, process)) {
      this.#drop(node);
      return;
    }
    override.isInUse = true;
    this.#deps.log.info(
      { peer: node },
      `connecting to ${node} at ${address}, until it responds at ${member.host}`,
    );
    this.#save();
    for (const connection of this.#view.connectionsTo(node)) connection.reconnect();
  }

  #nameProbed(node: NodeId, process: Hello | undefined): void {
    const { env, log } = this.#deps;
    const override = this.#overrides.get(node) as Override;
    const { member, address, isInUse } = override;
    if (process !== undefined) {
      if (isInUse) log.info({ peer: node }, `${node} responds at ${member.host} again`);
      this.#drop(node, process);
    } else if (env.clock.monotonicMs() >= override.warnAtMs) {
      override.warnAtMs = env.clock.monotonicMs() + warnEveryMs;
      log.warn(
        { peer: node },
        `${node} responds at ${address}, but not at ${member.host}. Check the name and its DNS record, because clients and restarted nodes need it`,
      );
    }
  }

  /** Returns true if another process of the member is still connected. */
  #isRival(node: NodeId, process: Hello): boolean {
    return this.#view
      .connectionsTo(node)
      .some(({ peer }) => peer !== undefined && !isSameProcess(peer, process));
  }

  /** Returns to the name. `process` is the one that has responded there, if any. */
  #drop(node: NodeId, process?: Hello): void {
    const wasInUse = this.#overrides.get(node)?.isInUse;
    this.#overrides.delete(node);
    if (!wasInUse) return;
    this.#save();
    for (const connection of this.#view.connectionsTo(node)) connection.reconnect(process);
  }

  /** If this node moves next, the member can't find it through DNS either, so this node must remember where the member is. */
  #save(): void {
    const inUse = [...this.#overrides].flatMap(([node, { address, isInUse }]) =>
      isInUse ? [[node, address]] : [],
    );
    this.#deps.copies.saveLearnedAddresses(Object.fromEntries(inUse));
  }
}

/** Returns true if the host is a name whose address can change. */
function isName(host: string): boolean {
  return !isAddress(host) && !isLoopback(host);
}
