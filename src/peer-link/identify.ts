/** Identifies the node that listens at an address. */

import type { MapMember } from '../core/cluster-map/cluster-map.ts';
import type { Timer, Timers } from '../env/env.ts';
import type { FrameStream, Network, PeerChannel } from '../env/network.ts';
import { HeartbeatRequest, HeartbeatResponse, type Hello } from '../gen/kindred/peer/v1/peer.ts';
import { handshakeTimeoutMs } from './hello.ts';
import type { PeerAddress } from './peer-sockets.ts';

/**
 * Calls back once with the handshake of the node at the address, or with `undefined` if no node responds in time. Returns a
 * function that cancels the request.
 *
 * The request is a heartbeat without a handshake. The node rejects such a request without side effects, and
 * identifies itself in the rejection.
 */
export function identify(
  { network, timers }: { readonly network: Network; readonly timers: Timers },
  address: PeerAddress,
  done: (hello: Hello | undefined) => void,
): () => void {
  const stream = network.dial(address, 'control');
  let isOver = false;
  const cancel = (): void => {
    isOver = true;
    timer.cancel();
    stream.close();
  };
  const end = (hello?: Hello): void => {
    if (isOver) return;
    cancel();
    done(hello);
  };
  // A slow name lookup doesn't show that the node is absent, so the time limit starts over after it.
  const wait = (wasLookingUp: boolean): Timer =>
    timers.after(handshakeTimeoutMs, () => {
      const isLookingUp = stream.lookupProblem?.()?.isPending === true;
      if (isLookingUp || wasLookingUp) timer = wait(isLookingUp);
      else end();
    });
  let timer = wait(false);
  stream.onFrame((frame) => end(helloIn(frame)));
  stream.onClose(() => end());
  stream.send(HeartbeatRequest.encode(HeartbeatRequest.fromPartial({})).finish());
  return cancel;
}

/** Like `identify`, but for a member, and without cancellation. */
export function identifyMember(
  dialing: Parameters<typeof identify>[0],
  { id: node, host, peerPort: port }: Pick<MapMember, 'id' | 'host' | 'peerPort'>,
): Promise<Hello | undefined> {
  return new Promise((resolve) => identify(dialing, { host, port, node }, resolve));
}

/** Responds to `identify` for a node that belongs to no cluster yet, and closes every other stream. */
export function identifyAs(nodeId: string, channel: PeerChannel, stream: FrameStream): void {
  stream.onFrame((frame) => {
    // A member that has just added this node must not get a rejection, because it would log an error and back off.
    if (channel === 'control' && frame.length === 0)
      stream.send(
        HeartbeatResponse.encode(HeartbeatResponse.fromPartial({ hello: { self: { nodeId } } })).finish(),
      );
    stream.close();
  });
}

function helloIn(frame: Uint8Array): Hello | undefined {
  try {
    return HeartbeatResponse.decode(frame).hello?.self;
  } catch {
    // The program at this address is not a Kindred node.
    return undefined;
  }
}
