/**
 * Ends the connection attempts that a channel abandons. grpc-js leaves them running, so behind a firewall that drops packets, they keep
 * the process alive for minutes after the client has closed.
 *
 * grpc-js has no API for this, so this module uses internals of the version that package.json pins.
 */

import { connectivityState, type experimental } from '@grpc/grpc-js';
import type { Channel } from 'nice-grpc';

interface Subchannel extends experimental.SubchannelInterface {
  /** Passes `address` to `net.connect` as its options. */
  readonly connector: { connect(address: object, ...rest: unknown[]): Promise<unknown> };
}

interface SubchannelPool {
  getOrCreateSubchannel(...parameters: unknown[]): Subchannel;
}

/** The channel must have its own pool of subchannels. */
export function withAbortedAttempts(channel: Channel): Channel {
  const pool = (channel as unknown as { internalChannel: { subchannelPool: SubchannelPool } }).internalChannel
    .subchannelPool;
  const getOrCreate = pool.getOrCreateSubchannel.bind(pool);
  const known = new WeakSet<Subchannel>();
  pool.getOrCreateSubchannel = (...parameters) => {
    const subchannel = getOrCreate(...parameters);
    if (!known.has(subchannel)) abortAbandonedAttempts(subchannel);
    known.add(subchannel);
    return subchannel;
  };
  return channel;
}

function abortAbandonedAttempts(subchannel: Subchannel): void {
  const { connector } = subchannel;
  const connect = connector.connect.bind(connector);
  let attempt: AbortController | undefined;
  connector.connect = (address, ...rest) => {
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
