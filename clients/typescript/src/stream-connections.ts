/**
 * The connections that carry one endpoint's watches, scans and pipelines. A node allows 100 concurrent calls per connection, so
 * long-lived streams would block all other calls if they shared a connection with them.
 */

import { connectivityState } from '@grpc/grpc-js';
import { type Channel, createClient } from 'nice-grpc';
import { type HistoryServiceClient, HistoryServiceDefinition } from './gen/kindred/v1/history.ts';
import { type KeyValueServiceClient, KeyValueServiceDefinition } from './gen/kindred/v1/kv.ts';
import { type OperationServiceClient, OperationServiceDefinition } from './gen/kindred/v1/operation.ts';
import { type TopologyServiceClient, TopologyServiceDefinition } from './gen/kindred/v1/topology.ts';
import { type WatchServiceClient, WatchServiceDefinition } from './gen/kindred/v1/watch.ts';
import { whenResolved } from './pending-connections.ts';

/** The services that have long-lived streams. */
export interface StreamStubs {
  readonly keyValue: KeyValueServiceClient;
  readonly topology: TopologyServiceClient;
  readonly watch: WatchServiceClient;
  readonly history: HistoryServiceClient;
  readonly operation: OperationServiceClient;
}

interface Connection {
  readonly channel: Channel;
  readonly stubs: StreamStubs;
  streams: number;
  idleTimer: NodeJS.Timeout | undefined;
}

/** Below the node's limit, because the node still counts a stream for a moment after the client has ended it. */
const STREAMS_MAX = 90;
/** How long to keep an unused connection, so that consecutive scans don't each open a new one. */
const IDLE_MS = 10_000;
/** gRPC has no connection timeout, and its keepalive starts only after the handshake, which a hung node never completes. */
const CONNECT_MS_MAX = 10_000;

export class StreamConnections {
  readonly #createChannel: () => Channel;
  /** The connections that accept new streams. Any other connection is closed when its last stream ends. */
  readonly #usable = new Set<Connection>();
  #streams = 0;
  #isClosed = false;

  constructor(createChannel: () => Channel) {
    this.#createChannel = createChannel;
  }

  /** The number of open streams. */
  get count(): number {
    return this.#streams;
  }

  /** Reserves room for one stream. Call `release` when the stream has ended. Calling it again has no effect. */
  reserve(): { readonly channel: Channel; readonly stubs: StreamStubs; readonly release: () => void } {
    const connection = [...this.#usable].find(({ streams }) => streams < STREAMS_MAX) ?? this.#connect();
    clearTimeout(connection.idleTimer);
    connection.streams += 1;
    this.#streams += 1;
    let isReleased = false;
    const release = (): void => {
      if (isReleased) return;
      isReleased = true;
      connection.streams -= 1;
      this.#streams -= 1;
      if (connection.streams > 0) return;
      if (this.#isClosed || !this.#usable.has(connection)) this.#retire(connection);
      else connection.idleTimer = setTimeout(() => this.#retire(connection), IDLE_MS).unref();
    };
    return { channel: connection.channel, stubs: connection.stubs, release };
  }

  /** Yields the messages of the call that `start` makes. `signal` must be the signal of that call. */
  async *open<Message>(
    signal: AbortSignal,
    start: (stubs: StreamStubs) => AsyncIterable<Message>,
  ): AsyncGenerator<Message, void, undefined> {
    const { stubs, release } = this.reserve();
    // The `finally` block doesn't run if the caller abandons the iterator.
    signal.addEventListener('abort', release, { once: true });
    try {
      yield* start(stubs);
    } finally {
      signal.removeEventListener('abort', release);
      release();
    }
  }

  /** Closes each connection once its streams have ended. */
  close(): void {
    this.#isClosed = true;
    for (const connection of this.#usable) this.#retire(connection);
  }

  #connect(): Connection {
    const channel = this.#createChannel();
    const stubs = {
      keyValue: createClient(KeyValueServiceDefinition, channel),
      topology: createClient(TopologyServiceDefinition, channel),
      watch: createClient(WatchServiceDefinition, channel),
      history: createClient(HistoryServiceDefinition, channel),
      operation: createClient(OperationServiceDefinition, channel),
    };
    const connection: Connection = { channel, stubs, streams: 0, idleTimer: undefined };
    this.#usable.add(connection);
    // Closing the channel fails the calls that are waiting for it, which are then retried on another node.
    let late: NodeJS.Timeout | undefined;
    whenResolved(channel, () => {
      late = setTimeout(() => channel.close(), CONNECT_MS_MAX).unref();
    });
    const follow = (state: connectivityState): void =>
      channel.watchConnectivityState(state, Number.POSITIVE_INFINITY, () => {
        const next = channel.getConnectivityState(false);
        if (next !== connectivityState.CONNECTING) clearTimeout(late);
        // grpc-js reports a channel as idle during a slow name lookup. Replacing the channel would start the lookup over.
        const isResolving = next === connectivityState.IDLE && late === undefined;
        if (isResolving || next === connectivityState.CONNECTING || next === connectivityState.READY)
          follow(next);
        else this.#retire(connection);
      });
    follow(channel.getConnectivityState(false));
    return connection;
  }

  #retire(connection: Connection): void {
    this.#usable.delete(connection);
    clearTimeout(connection.idleTimer);
    if (connection.streams === 0) connection.channel.close();
  }
}
