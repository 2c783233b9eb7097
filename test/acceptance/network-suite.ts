/**
 * What every `Network` must do, and what links and servers do on top of it. The network in memory and the one over sockets
 * pass the same tests, so that what the simulator finds is true of real nodes.
 */

import { frameStreams } from './network/frame-streams.ts';
import { handshakes } from './network/handshakes.ts';
import { type NetworkHarness, networkBed } from './network/network-bed.ts';
import { peerLinks } from './network/peer-links.ts';
import { rejectedCalls } from './network/rejected-calls.ts';

export function networkSuite(name: string, open: () => Promise<NetworkHarness>): void {
  const bed = networkBed(open);
  frameStreams(name, bed);
  peerLinks(name, bed);
  handshakes(name, bed);
  rejectedCalls(name, bed);
}
