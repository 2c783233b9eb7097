/**
 * A node that is not a member yet. It asks the seeds for the cluster map, and waits together with all members until a map names
 * it. Then it starts as a member. The address of a seed is only a place to ask, so it may stay in the service file.
 */

import { type ClusterMap, decodeMap, type MapMember, membersOf } from '../../core/cluster-map/cluster-map.ts';
import type { Env } from '../../env/env.ts';
import type { FrameStream, Network } from '../../env/network.ts';
import { WaitRequest, WaitResponse } from '../../gen/kindred/peer/v1/peer.ts';
import { identify } from '../../peer-link/identify.ts';

/** Why the node cannot become a member as it is. */
export class JoinError extends Error {
  override readonly name = 'JoinError';
}

/** The node was told to stop while it waited. */
export class JoinGivenUp extends Error {
  override readonly name = 'JoinGivenUp';
}

export interface PeerAddress {
  readonly host: string;
  readonly port: number;
}

export interface WaitToJoinOptions {
  readonly self: MapMember;
  /** The peer ports of members. */
  readonly seeds: readonly PeerAddress[];
  /** The expected cluster. Default: any. */
  readonly clusterId?: string;
  readonly softwareVersion: string;
  readonly diskFree: number;
  /** Why the cluster must not add this node, if it is not a member yet. */
  readonly unfit?: string | undefined;
  /** Called once when the cluster is found and does not name this node yet. */
  readonly onWaiting: (map: ClusterMap) => void;
  /** Called once for every seed that cannot be reached. */
  readonly onUnreachable: (address: PeerAddress, reason: string) => void;
}

const redialMs = 1_000;

/** Resolves with a map that names this node. Rejects with JoinError, or with JoinGivenUp when `givenUp` resolves. */
export async function waitToJoin(
  dependencies: { readonly env: Env; readonly network: Network },
  options: WaitToJoinOptions,
  givenUp: Promise<unknown>,
): Promise<ClusterMap> {
  const waiting = new WaitToJoin(dependencies, options);
  try {
    const gone = givenUp.then(() => {
      throw new JoinGivenUp('the node was stopped while it waited to be added');
    });
    return await Promise.race([waiting.map, gone]);
  } finally {
    waiting.close();
  }
}

class WaitToJoin {
  readonly #deps: { readonly env: Env; readonly network: Network };
  readonly #options: WaitToJoinOptions;
  readonly #found = Promise.withResolvers<ClusterMap>();
  readonly #streams = new Map<string, FrameStream>();
  readonly #told = new Set<string>();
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
    const name = `${address.host}:${address.port}`;
    if (this.#closed || this.#streams.has(name)) return;
    const stream = this.#deps.network.dial(address, 'joining');
    this.#streams.set(name, stream);
    stream.onFrame((frame) => this.#heard(frame));
    stream.onClose((error) => {
      this.#streams.delete(name);
      if (error !== undefined && !this.#told.has(name)) {
        this.#told.add(name);
        this.#options.onUnreachable(address, error.message);
      }
      this.#deps.env.timers.after(redialMs, () => this.#dial(address));
    });
    const { self, clusterId = '', softwareVersion, diskFree } = this.#options;
    stream.send(
      WaitRequest.encode({ ...self, nodeId: self.id, clusterId, softwareVersion, diskFree }).finish(),
    );
  }

  #heard(frame: Uint8Array): void {
    const { refusal: rejection, map: text } = WaitResponse.decode(frame);
    if (rejection !== '') {
      this.#found.reject(new JoinError(rejection));
      return;
    }
    const map = decodeMap(text);
    if (map === undefined || map.number <= (this.#newest?.number ?? 0)) return;
    const isFirst = this.#newest === undefined;
    this.#newest = map;
    const { self, unfit, onWaiting } = this.#options;
    const members = membersOf(map);
    const member = members.find(({ id }) => id === self.id);
    if (member === undefined) {
      if (unfit !== undefined) {
        this.#found.reject(new JoinError(unfit));
        return;
      }
      if (isFirst) onWaiting(map);
      // The node waits at every member, so that each of them can plan to add it.
      for (const { host, peerPort } of members) this.#dial({ host, port: peerPort });
    } else if (member.host === self.host && member.peerPort === self.peerPort) this.#found.resolve(map);
    else if (isFirst) this.#takeOver(member, map);
    // While this node waited, the cluster added another node with the same name.
    else if (this.#cancelProbe === undefined) this.#found.reject(nameTaken(member));
  }

  /** The map names this node at another address. The node has moved, unless the member still responds there. */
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
    `${id} is a member already, at ${host}:${peerPort}. To add a node, choose another --node. To move ${id} to this address, ` +
      'stop the other process first',
  );
}
