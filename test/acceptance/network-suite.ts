/**
 * The contract tests for `Network` and for the links and servers built on it. The in-memory and socket networks pass the same
 * tests, so that simulation results apply to real nodes.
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
