/**
 * Asks a node for the cluster map as a node that wants to join does. So even members that refuse this node answer. They refuse it
 * if it has missed a map that no longer names it.
 */

import { type ClusterMap, decodeMap, type MapMember } from '../../core/cluster-map/cluster-map.ts';
import type { Timers } from '../../env/env.ts';
import type { FrameStream } from '../../env/network.ts';
import { WaitRequest, WaitResponse } from '../../gen/kindred/peer/v1/peer.ts';

/** `undefined`: there was no answer in time. Closes the stream, which must be a new `joining` stream. */
export function askForMap(
  stream: FrameStream,
  {
    self,
    clusterId,
    softwareVersion,
  }: { readonly self: MapMember; readonly clusterId: string; readonly softwareVersion: string },
  { timers, timeoutMs }: { readonly timers: Timers; readonly timeoutMs: number },
): Promise<ClusterMap | undefined> {
  const { promise, resolve } = Promise.withResolvers<ClusterMap | undefined>();
  const timer = timers.after(timeoutMs, () => resolve(undefined));
  stream.onFrame((frame) => resolve(decodeMap(WaitResponse.decode(frame).map)));
  stream.onClose(() => resolve(undefined));
  const { id: nodeId, host, clientPort, peerPort, httpPort, zone, weight } = self;
  const at = { nodeId, host, clientPort, peerPort, httpPort, zone, weight };
  stream.send(WaitRequest.encode({ clusterId, ...at, softwareVersion, diskFree: 0 }).finish());
  return promise.finally(() => {
    timer.cancel();
    stream.close();
  });
}
