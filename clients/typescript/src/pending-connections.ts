/**
 * Ends the connection attempts that a channel abandons, and prevents new ones once it is closed. grpc-js leaves attempts running, so
 * behind a firewall that drops packets, they keep the process alive for minutes. It can also reopen a closed channel, which then holds
 * a connection or keeps reconnecting.
 *
 * grpc-js has no API for this, so this module uses internals of the version that package.json pins. An application can override that
 * version, so each patch is skipped if its internals are missing.
 */

import { connectivityState, type experimental } from '@grpc/grpc-js';
import type { Channel } from 'nice-grpc';

interface Subchannel extends Partial<experimental.SubchannelInterface> {
  /** Passes `address` to `net.connect` as its options. */
  readonly connector?: { connect?(address: object, ...rest: unknown[]): Promise<unknown> };
}

interface LoadBalancer {
  exitIdle?(): void;
  readonly innerResolver?: { listener?(): boolean };
}

interface InternalChannel {
  readonly subchannelPool?: { getOrCreateSubchannel?(...parameters: unknown[]): Subchannel };
  readonly resolvingLoadBalancer?: LoadBalancer;
}

/** The channel must have its own pool of subchannels. */
export function withAbortedAttempts(channel: Channel): Channel {
  const { internalChannel } = channel as unknown as { internalChannel?: InternalChannel };
  const close = channel.close.bind(channel);
  let isClosed = false;
  channel.close = () => {
    isClosed = true;
    preventReopening(internalChannel?.resolvingLoadBalancer);
    close();
  };
  const pool = internalChannel?.subchannelPool;
  if (pool?.getOrCreateSubchannel === undefined) return channel;
  const getOrCreate = pool.getOrCreateSubchannel.bind(pool);
  const known = new WeakSet<Subchannel>();
  pool.getOrCreateSubchannel = (...parameters) => {
    const subchannel = getOrCreate(...parameters);
    if (!known.has(subchannel)) abortAbandonedAttempts(subchannel, () => isClosed);
    known.add(subchannel);
    return subchannel;
  };
  return channel;
}

/** Closing a channel only makes its load balancer idle. A request to connect or a late name resolution would restart it. */
function preventReopening(balancer: LoadBalancer | undefined): void {
  if (balancer?.exitIdle !== undefined) balancer.exitIdle = () => {};
  if (balancer?.innerResolver?.listener !== undefined) balancer.innerResolver.listener = () => true;
}

function abortAbandonedAttempts(subchannel: Subchannel, isClosed: () => boolean): void {
  const { connector } = subchannel;
  if (connector?.connect === undefined || subchannel.addConnectivityStateListener === undefined) return;
  const connect = connector.connect.bind(connector);
  let attempt: AbortController | undefined;
  connector.connect = (address, ...rest) => {
    // A subchannel's backoff timer outlives its channel. The promise stays pending, because a failure could schedule another attempt.
    if (isClosed()) return new Promise(() => {});
    attempt = new AbortController();
    return connect({ ...address, signal: attempt.signal }, ...rest);
  };
  subchannel.addConnectivityStateListener((_, before, after) => {
    if (before !== connectivityState.CONNECTING || after !== connectivityState.IDLE) return;
    const abandoned = attempt;
    // The socket may not exist yet, and `net.connect` connects even if its signal is already aborted.
    setImmediate(() => abandoned?.abort());
  });
}
