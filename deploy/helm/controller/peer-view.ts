/** Reads the cluster's members and their states from a node's metrics. */

import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { PeerView } from './plan.ts';
import { request } from './request.ts';

export interface MetricsAddress {
  readonly host: string;
  readonly port: number;
  /** The directory with the files of the chart's TLS Secret, and the name that the node's certificate must have. */
  readonly tls?: { readonly directory: string; readonly servername: string } | undefined;
}

/** Rejects if the node doesn't serve its metrics to the controller. */
export async function readPeerView({ host, port, tls }: MetricsAddress): Promise<PeerView> {
  const target = { host, port, path: '/metrics' };
  if (tls === undefined) return parse(await request(target));
  const [cert, key, ca] = ['tls.crt', 'tls.key', 'ca.crt']
    .map((name) => join(tls.directory, name))
    .map((file) => (existsSync(file) ? readFileSync(file) : undefined));
  const secure = { protocol: 'https:', servername: tls.servername, allowPartialTrustChain: true };
  try {
    return parse(await request({ ...target, ...secure, cert, key, ca }));
  } catch (error) {
    // During the rollout that enables TLS, or with `tls.metrics: off`, a node accepts only plaintext.
    return parse(await request(target).catch(() => Promise.reject(error)));
  }
}

function parse(metrics: string): PeerView {
  const states = metrics.matchAll(/^kindred_node_state\{(shard="[^"]+",)?peer="([^"]+)"\} (\d)$/gm);
  const view = new Map<string, boolean>();
  for (const [, shard, peer = '', state] of states) {
    // Either all pods have shards, or none does. A pod is up only if all its shards are.
    const pod = shard === undefined ? peer : peer.replace(/-\d+$/, '');
    view.set(pod, state === '2' && view.get(pod) !== false);
  }
  // A pod stays ready while some keys lack a quorum, but `kindred_ready` is 0. Its view names the members that the rollout must wait for.
  // A node that is starting or waiting to be added lists no peers. Don't mistake it for a one-node cluster.
  if (view.size === 0 && !/^kindred_ready 1$/m.test(metrics)) throw new Error('the node is not ready');
  return view;
}
