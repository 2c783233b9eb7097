/** The dependencies of `Peers` on the rest of the node, and the part of the failure detector that it exposes. */

import type { NodeId } from '../core/identity.ts';
import type { DiskLoad } from '../core/slowness.ts';
import type { FrameStream } from '../env/network.ts';
import type { WanTrafficOf } from '../peer-link/wan-traffic.ts';
import type { CopyGuardDependencies } from './copy-guard.ts';
import type { NodeGossipDependencies } from './gossip/node-gossip.ts';
import type { JoiningDependencies } from './joining.ts';
import type { HeartbeatsDependencies } from './liveness/heartbeats.ts';
import type { AccrualLiveness } from './liveness/liveness.ts';
import type { PeerLocatorDependencies } from './peer-locator.ts';

export type LivenessView = Pick<
  AccrualLiveness,
  | 'state'
  | 'isUp'
  | 'isUnavailableTo'
  | 'onChange'
  | 'view'
  | 'viewOf'
  | 'regions'
  | 'probes'
  | 'healthScore'
  | 'incarnation'
  | 'watched'
  | 'wallMicrosOf'
>;

export interface PeersDependencies
  extends JoiningDependencies,
    Omit<PeerLocatorDependencies, 'identity' | 'copies'>,
    Omit<HeartbeatsDependencies, 'detector' | 'admit' | 'isUp' | 'onCopy' | 'onMark'> {
  readonly identity: PeerLocatorDependencies['identity'] & CopyGuardDependencies['identity'];
  /** Returns the configuration digest that this node sends in its handshakes. */
  readonly layoutDigest: () => string;
  /** See `PeerServerDependencies`. */
  readonly arrivedMs: () => number;
  /** Called for a peer whose cluster map is newer than this node's. */
  readonly onNewerMap: (node: NodeId) => void;
  /** Called with the stream of a node that is waiting to be added to the cluster. */
  readonly onJoining: (stream: FrameStream) => void;
  readonly disk: DiskLoad;
  readonly wanTrafficOf?: WanTrafficOf;
  readonly facts: NonNullable<NodeGossipDependencies['facts']>;
}
