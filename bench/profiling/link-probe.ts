/**
 * Reports a member's peer calls and frames, without any support from the node. Preload it with
 * `--import=bench/profiling/link-probe.ts?in=<directory>`. A member then responds on the Unix socket `<directory>/<pid>`. A supervisor
 * has no links, so it doesn't listen.
 */

import { createServer } from 'node:net';
import { join } from 'node:path';
import { isMainThread } from 'node:worker_threads';
import type { PeerLink } from '../../src/peer-link/peer-link.ts';

/** Totals of the links that a member has dialed. Frames include replies. */
export interface LinkCounts {
  readonly peerCalls: number;
  readonly frames: number;
}

const directory = new URL(import.meta.url).searchParams.get('in');
if (directory === null) throw new Error('missing directory: use link-probe.ts?in=<directory>');

if (isMainThread) {
  const { prototype } = (await import('../../src/peer-link/peer-link.ts')).PeerLink;
  const { start } = prototype;
  const links: PeerLink[] = [];
  prototype.start = function (this: PeerLink): void {
    links.push(this);
    start.call(this);
  };
  // A member without peers starts no link, but every member starts its `Peers`.
  const peers = (await import('../../src/membership/peers.ts')).Peers.prototype;
  const { start: startPeers } = peers;
  const total = (name: keyof PeerLink['counters']): number =>
    links.reduce((sum, { counters }) => sum + counters[name], 0);
  const counts = (): LinkCounts => ({
    peerCalls: total('callsSent'),
    frames: total('framesSent') + total('framesReceived'),
  });
  peers.start = function (...args) {
    const server = createServer((socket) => socket.end(JSON.stringify(counts())));
    server.listen(join(directory, String(process.pid))).unref();
    return startPeers.apply(this, args);
  };
}
