package io.kindred.client;

import io.grpc.ConnectivityState;
import io.grpc.ManagedChannel;
import io.grpc.Status;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * The connections to one node that carry watches, scans and pipelines. A node limits the concurrent
 * calls on a connection, so long-lived streams would block any unary calls that shared it.
 */
final class StreamConnections {

  /** Leaves room below the node's limit of 100 for streams that are still closing. */
  static final int STREAMS_MAX = 90;

  /** How long an unused connection stays open. */
  static final long IDLE_SECONDS = 30;

  private static final long HANDSHAKE_SECONDS = 10;

  private final Supplier<ManagedChannel> connect;
  private final ScheduledExecutorService timer;
  private final List<Connection> connections = new ArrayList<>();
  private boolean closed;

  StreamConnections(Supplier<ManagedChannel> connect, ScheduledExecutorService timer) {
    this.connect = connect;
    this.timer = timer;
  }

  /** Reserves room for one stream, and opens another connection if all of them are full. */
  synchronized Lease lease() {
    if (closed) {
      throw Status.UNAVAILABLE.withDescription("the client is closed").asRuntimeException();
    }
    connections.removeIf(Connection::discardIfBroken);
    Connection connection =
        connections.stream().filter(open -> open.streams < STREAMS_MAX).findFirst().orElse(null);
    if (connection == null) {
      connection = new Connection();
      connections.add(connection);
    }
    connection.limitHandshake();
    connection.streams++;
    return new Lease(connection);
  }

  /** Starts to connect, unless a connection has room or the client is closed. */
  synchronized void prepare() {
    if (!closed) {
      Lease lease = lease();
      lease.channel().getState(true);
      lease.release();
    }
  }

  /** Returns the number of open streams. */
  synchronized int streams() {
    return connections.stream().mapToInt(connection -> connection.streams).sum();
  }

  /** Rejects new streams, and passes each channel to a function that shuts it down. */
  void close(Consumer<ManagedChannel> shutDown) {
    List<ManagedChannel> channels;
    synchronized (this) {
      closed = true;
      connections.forEach(connection -> connection.handshake.cancel(false));
      channels = connections.stream().map(connection -> connection.channel).toList();
    }
    channels.forEach(shutDown);
  }

  private final class Connection {
    private final ManagedChannel channel = connect.get();
    private Future<?> handshake = CompletableFuture.completedFuture(null);
    private int streams;

    /** A new channel connects at once, while a broken one backs off for up to two minutes. */
    boolean discardIfBroken() {
      if (channel.getState(false) == ConnectivityState.TRANSIENT_FAILURE) {
        channel.shutdown();
      }
      return channel.isShutdown();
    }

    /** A frozen node accepts a connection but never responds, and gRPC would wait forever. */
    void limitHandshake() {
      if (handshake.isDone() && channel.getState(false) != ConnectivityState.READY) {
        handshake = timer.schedule(this::abortHandshake, HANDSHAKE_SECONDS, TimeUnit.SECONDS);
      }
    }

    private void abortHandshake() {
      if (channel.getState(false) == ConnectivityState.CONNECTING) {
        channel.shutdownNow();
      }
    }
  }

  /** The room for one stream on a connection. */
  final class Lease {
    private final Connection connection;
    private boolean released;

    private Lease(Connection connection) {
      this.connection = connection;
    }

    ManagedChannel channel() {
      return connection.channel;
    }

    void release() {
      synchronized (StreamConnections.this) {
        if (!released) {
          released = true;
          connection.streams--;
        }
      }
    }
  }
}
