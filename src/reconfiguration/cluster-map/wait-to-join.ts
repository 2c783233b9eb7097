/**
 * Joins a node to a cluster. The node fetches the cluster map from the seeds, registers with every member, and waits until it
 * appears in the map. Seeds are used only for discovery, so it's safe to leave them configured after the node has joined.
 */

import { type ClusterMap, decodeMap, type MapMember, membersOf } from '../../core/cluster-map/cluster-map.ts';
import { shardsProblem } from '../../core/cluster-map/shards.ts';
import { areForeign, decodeFoundingRecord, type FoundingRecord } from '../../core/cluster-uid.ts';
import { newestFormat } from '../../core/format-numbers.ts';
import { hostPort } from '../../core/host-port.ts';
import { machineOf } from '../../core/layout/machines.ts';
import type { Env } from '../../env/env.ts';
import type { FrameStream, Network } from '../../env/network.ts';
import { WaitRequest, WaitResponse } from '../../gen/kindred/peer/v1/peer.ts';
import { identify, identifyMember } from '../../peer-link/identify.ts';
import type { PeerAddress } from '../../peer-link/peer-sockets.ts';
import { checkEntry } from '../../previous-release/entry-check.ts';
import { IdentityError } from '../../storage/stores/identity-format.ts';

/** Thrown if the node can't join with its current configuration or data. */
export class JoinError extends Error {
  override readonly name = 'JoinError';
}

/** Thrown if the node is stopped while it is waiting. */
export class JoinAbortedError extends Error {
  override readonly name = 'JoinAbortedError';
}

export interface WaitToJoinOptions {
  readonly self: MapMember;
  /** The peer addresses of existing members. */
  readonly seeds: readonly PeerAddress[];
  /** The expected cluster ID. If omitted, any cluster is accepted. */
  readonly clusterId?: string | undefined;
  readonly softwareVersion: string;
  readonly diskFree: number;
  /** See `WaitRequest.listens`. */
  readonly listens?: boolean;
  /** If set, the reason why this node must not be added. Ignored if the node is already a member. */
  readonly unfit?: string | undefined;
  /** Called once, if the first map received doesn't include this node. */
  readonly onWaiting: (map: ClusterMap) => void;
  /** Called once for every seed that cannot be reached. */
  readonly onUnreachable: (address: PeerAddress, reason: string) => void;
}

/** A map that includes the node, and the founding record of its cluster. */
export interface Membership {
  readonly map: ClusterMap;
  readonly record: FoundingRecord | undefined;
}

const redialMs = 1_000;

/** Resolves with a map that includes this node. Rejects with JoinError or IdentityError, or with JoinAbortedError once `givenUp` resolves. */
export async function waitToJoin(
  dependencies: { readonly env: Env; readonly network: Network },
  options: WaitToJoinOptions,
  givenUp: Promise<unknown>,
): Promise<Membership> {
  const waiting = new WaitToJoin(dependencies, options);
  try {
    const gone = givenUp.then(() => {
      throw new JoinAbortedError('the node was stopped while waiting to be added');
    });
    return { map: await Promise.race([waiting.map, gone]), record: waiting.record };
  } finally {
    waiting.close();
  }
}

class WaitToJoin {
  record: FoundingRecord | undefined;
  readonly #deps: { readonly env: Env; readonly network: Network };
  readonly #options: WaitToJoinOptions;
  readonly #found = Promise.withResolvers<ClusterMap>();
  readonly #streams = new Map<string, FrameStream>();
  readonly #reported = new Set<string>();
  #newest: ClusterMap | undefined;
  #cancelProbe: (() => void) | undefined;
  #closed = false;

  constructor(dependencies: { readonly env: Env; readonly network: Network }, options: WaitToJoinOptions) {
    this.#deps = dependencies;
    this.#options = options;
    for (const seed of options.seeds) this.#dial(seed);
  }

  get map(): Promise<ClusterMap> {
    return this.#found.promise;
  }

  close(): void {
    this.#closed = true;
    this.#cancelProbe?.();
    for (const stream of this.#streams.values()) stream.close();
  }

  #dial(address: PeerAddress): void {
    const name = hostPort(address);
    if (this.#closed || this.#streams.has(name)) return;
    const stream = this.#deps.network.dial(address, 'joining');
    this.#streams.set(name, stream);
    stream.onFrame((frame) => this.#heard(frame, address));
    stream.onClose((error) => {
      this.#streams.delete(name);
      if (error !== undefined) this.#report(address, error.message);
      this.#deps.env.timers.after(redialMs, () => this.#dial(address));
    });
    const { self, softwareVersion, diskFree, listens } = this.#options;
    const clusterId = this.#newest?.clusterId ?? this.#options.clusterId ?? '';
    stream.send(
      WaitRequest.encode({
        ...self,
        nodeId: self.id,
        clusterId,
        softwareVersion,
        diskFree,
        listens,
      }).finish(),
    );
  }

  #report(address: PeerAddress, reason: string): void {
    const name = hostPort(address);
    if (this.#reported.has(name)) return;
    this.#reported.add(name);
    this.#options.onUnreachable(address, reason);
  }

  #heard(frame: Uint8Array, from: PeerAddress): void {
    const { refusal: rejection, map: text, foundingRecord } = WaitResponse.decode(frame);
    if (rejection !== '') {
      // Once the cluster has responded, a rejection can come from another cluster that has taken over a dead member's address.
      if (this.#newest === undefined) this.#found.reject(new JoinError(rejection));
      else this.#report(from, rejection);
      return;
    }
    const map = decodeMap(text);
    if (map === undefined || map.number <= (this.#newest?.number ?? 0)) return;
    if (map.clusterId !== (this.#newest ?? map).clusterId) return;
    const isFirst = this.#newest === undefined;
    const record = decodeFoundingRecord(foundingRecord);
    if (!isFirst && areForeign(record, this.record)) return;
    this.record = record ?? this.record;
    this.#newest = map;
    const { self, unfit, onWaiting } = this.#options;
    const members = membersOf(map);
    const member = members.find(({ id }) => id === self.id);
    // With another number of shards, a machine that is a member may have shards that aren't.
    const sibling = member ?? members.find((other) => machineOf(other) === machineOf(self));
    const mismatch = sibling && shardsProblem(self, sibling);
    if (mismatch !== undefined) this.#found.reject(new JoinError(mismatch));
    else if (member === undefined) {
      if (unfit !== undefined) {
        this.#found.reject(new JoinError(unfit));
        return;
      }
      if (isFirst) onWaiting(map);
      if (isFirst && record?.format !== newestFormat) void this.#checkReleases(map);
      // Register with every member, so that an operator can use any of them to add this node.
      for (const { host, peerPort } of members) this.#dial({ host, port: peerPort });
    } else if (member.region !== undefined && (self.region ?? member.region) !== member.region) {
      const reason = `${self.id} is a member in the region ${member.region}, and a member's region never changes. To add a node in ${self.region}, choose another --node`;
      this.#found.reject(new JoinError(reason));
    } else if (member.host === self.host && member.peerPort === self.peerPort) this.#found.resolve(map);
    else if (isFirst) this.#takeOver(member, map);
    // While this node waited, the cluster added another node with the same name.
    else if (this.#cancelProbe === undefined) this.#found.reject(nameTaken(member));
  }

  /** The node would be rejected after it was added, and the change would then wait for it. */
  async #checkReleases(map: ClusterMap): Promise<void> {
    const dialing = { network: this.#deps.network, timers: this.#deps.env.timers };
    const check = await checkEntry(map, this.#options.self, (member) => identifyMember(dialing, member));
    if (check.kind === 'reject') this.#found.reject(new IdentityError('older-member', check.reason));
  }

  /**
   * Handles a map that lists this node at another address. Assumes that the node has moved, unless a process with the same node ID
   * still responds at that address.
   */
  #takeOver(member: MapMember, map: ClusterMap): void {
    const { network, env } = this.#deps;
    const address = { host: member.host, port: member.peerPort };
    this.#cancelProbe = identify({ network, timers: env.timers }, address, (hello) => {
      if (hello?.nodeId === member.id && hello.clusterId === map.clusterId)
        this.#found.reject(nameTaken(member));
      else this.#found.resolve(map);
    });
  }
}

function nameTaken({ id, host, peerPort }: MapMember): JoinError {
  return new JoinError(
    `${id} is already a member at ${hostPort({ host, port: peerPort })}. To add a node, choose another --node. To move ${id} to this address, ` +
      'stop the other process first',
  );
}
