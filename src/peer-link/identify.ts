/** Identifies the node that listens at an address. */

import type { Timers } from '../env/env.ts';
import type { Network } from '../env/network.ts';
import { HeartbeatRequest, HeartbeatResponse, type Hello } from '../gen/kindred/peer/v1/peer.ts';
import { handshakeTimeoutMs } from './hello.ts';
import type { PeerAddress } from './peer-sockets.ts';

/**
 * Calls back once with the handshake of the node at the address, or with `undefined` if no node responds in time. Returns a
 * function that cancels the request.
 *
 * The request is a heartbeat without a handshake. On every release, the node rejects such a request without side effects, and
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
  const timer = timers.after(handshakeTimeoutMs, () => end());
  stream.onFrame((frame) => end(helloIn(frame)));
  stream.onClose(() => end());
  stream.send(HeartbeatRequest.encode(HeartbeatRequest.fromPartial({})).finish());
  return cancel;
}

function helloIn(frame: Uint8Array): Hello | undefined {
  try {
    return HeartbeatResponse.decode(frame).hello?.self;
  } catch {
    // The program at this address is not a Kindred node.
    return undefined;
  }
}
