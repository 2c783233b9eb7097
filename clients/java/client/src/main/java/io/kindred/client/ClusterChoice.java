package io.kindred.client;

import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.Context;
import io.grpc.ForwardingClientCall.SimpleForwardingClientCall;
import io.grpc.ForwardingClientCallListener.SimpleForwardingClientCallListener;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.kindred.v1.ProbeRequest;
import io.kindred.v1.ProbeResponse;
import io.kindred.v1.ProbeServiceGrpc;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Function;
import java.util.stream.Collectors;

/**
 * Keeps a client within the cluster that most of its endpoints belong to. A survey probes every
 * listed endpoint for its cluster's UID. Each call then names the chosen UID, and a node of another
 * cluster rejects the call, which starts a new survey.
 */
final class ClusterChoice {

  /** The request header and the probe's trailer. A rejection has the same name as its field. */
  static final Metadata.Key<String> HEADER =
      Metadata.Key.of("kindred-cluster", Metadata.ASCII_STRING_MARSHALLER);

  /** How long a survey waits for the other endpoints after the first response. */
  private static final long GRACE_MILLIS = 500;

  private static final long PROBE_TIMEOUT_SECONDS = 5;
  private static final Duration INTERVAL = Duration.ofMinutes(1);
  private static final Duration DISPUTED_INTERVAL = Duration.ofSeconds(1);

  private final List<String> voters;
  private final Function<String, Channel> channels;
  private final Runnable onCounted;
  private final Runnable onSwitch;

  /**
   * The UID at each address, or empty text for a node without one. An endpoint that is down keeps
   * its vote, so that an outage can't move the client to another cluster.
   */
  private final Map<String, String> votes = new HashMap<>();

  private volatile String uid = "";
  private volatile Set<String> foreign = Set.of();

  /** The error for all calls if no cluster has a majority, or null. */
  private volatile String tie;

  private volatile long graceMillis = GRACE_MILLIS;
  private volatile boolean enabled;
  private volatile long dueNanos = System.nanoTime();
  private String disagreement = "";

  /** True if calls must wait for a survey. */
  private boolean inDoubt;

  /** Null between surveys. */
  private CompletableFuture<Void> survey;

  /**
   * Creates the choice. The first call starts the first survey.
   *
   * @param onCounted runs after each count, while this object is locked
   * @param onSwitch runs when the client has left its cluster
   */
  ClusterChoice(
      List<String> voters,
      Function<String, Channel> channels,
      Runnable onCounted,
      Runnable onSwitch) {
    this.voters = voters;
    this.channels = channels;
    this.onCounted = onCounted;
    this.onSwitch = onSwitch;
  }

  /** Keeps a survey from waiting for more than half of the client's timeout. */
  void limitTo(Duration timeout) {
    graceMillis = Math.min(GRACE_MILLIS, TimeUnit.MILLISECONDS.convert(timeout) / 2);
  }

  /** Turns surveys on. A client with one endpoint needs none until it discovers other members. */
  void enable() {
    enabled = true;
  }

  /** Returns false if the address is known to belong to another cluster than the majority. */
  boolean allows(String address) {
    return !foreign.contains(address);
  }

  /** Starts a survey if one is due. Returns the survey that calls must wait for, or null. */
  CompletableFuture<Void> pending() {
    if (!enabled || System.nanoTime() - dueNanos < 0) {
      return null;
    }
    CompletableFuture<Void> awaited;
    boolean starts;
    synchronized (this) {
      starts = survey == null && System.nanoTime() - dueNanos >= 0;
      if (starts) {
        inDoubt |= votes.isEmpty() && voters.size() > 1;
        survey = new CompletableFuture<>();
      }
      awaited = inDoubt ? survey : null;
    }
    if (starts) {
      Context.ROOT.run(this::run);
    }
    return awaited;
  }

  /**
   * Throws if a call must not be sent.
   *
   * @param awaited the survey that the call has waited for, or null
   */
  void check(CompletableFuture<Void> awaited) {
    if (awaited != null && !awaited.isDone()) {
      Context context = Context.current();
      boolean late = context.getDeadline() != null && context.getDeadline().isExpired();
      boolean canceled = context.isCancelled() && !late || Thread.currentThread().isInterrupted();
      throw (canceled ? Status.CANCELLED : Status.DEADLINE_EXCEEDED)
          .withDescription("the client is still waiting for its endpoints to report their cluster")
          .asRuntimeException();
    }
    String problem = tie;
    if (problem != null) {
      throw Status.UNAVAILABLE.withDescription(problem).asRuntimeException();
    }
  }

  /** Blocks until a call may be sent, or throws. An interruption ends the wait and stays set. */
  void await(Duration limit) {
    CompletableFuture<Void> awaited = pending();
    try {
      if (awaited != null) {
        awaited.get(limit.toNanos(), TimeUnit.NANOSECONDS);
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    } catch (ExecutionException | TimeoutException e) {
      // The check reports that the survey hasn't ended.
    }
    check(awaited);
  }

  /** Makes the calls to an address name their cluster, and notices when the node rejects them. */
  ClientInterceptor interceptor(String address) {
    return new ClientInterceptor() {
      @Override
      public <Q, R> ClientCall<Q, R> interceptCall(
          MethodDescriptor<Q, R> method, CallOptions options, Channel next) {
        String chosen = uid;
        ClientCall<Q, R> call = next.newCall(method, options);
        return chosen.isEmpty() ? call : naming(chosen, address, call);
      }
    };
  }

  private <Q, R> ClientCall<Q, R> naming(String chosen, String address, ClientCall<Q, R> call) {
    return new SimpleForwardingClientCall<>(call) {
      @Override
      public void start(Listener<R> listener, Metadata headers) {
        headers.put(HEADER, chosen);
        super.start(
            new SimpleForwardingClientCallListener<>(listener) {
              @Override
              public void onClose(Status status, Metadata trailers) {
                if (status.getCode() == Status.Code.UNAVAILABLE
                    && AttemptFailure.detail(status, trailers)
                        .filter(detail -> detail.getField().equals(HEADER.name()))
                        .isPresent()) {
                  rejectedBy(address);
                }
                super.onClose(status, trailers);
              }
            },
            headers);
      }
    };
  }

  private synchronized void rejectedBy(String address) {
    if (voters.contains(address) && allows(address) && tie == null) {
      inDoubt = true;
      dueNanos = System.nanoTime();
    }
  }

  private void run() {
    CompletableFuture<Void> enough = new CompletableFuture<>();
    enough.thenRun(() -> decide(true));
    List<Optional<String>> fresh = new ArrayList<>();
    for (String address : voters) {
      ask(address)
          .thenAccept(
              vote -> {
                boolean isEnough;
                synchronized (this) {
                  vote.ifPresent(one -> votes.put(address, one));
                  fresh.add(vote);
                  isEnough =
                      fresh.size() == voters.size()
                          || vote.isPresent()
                              && 2 * Collections.frequency(fresh, vote) > voters.size();
                }
                if (enough.isDone()) {
                  vote.ifPresent(late -> decide(false));
                } else if (isEnough) {
                  enough.complete(null);
                } else if (vote.isPresent()) {
                  enough.completeOnTimeout(null, graceMillis, TimeUnit.MILLISECONDS);
                }
              });
    }
  }

  /** Completes with an endpoint's vote, or with nothing if it didn't respond. */
  private CompletableFuture<Optional<String>> ask(String address) {
    CompletableFuture<Optional<String>> vote = new CompletableFuture<>();
    CallOptions options =
        CallOptions.DEFAULT.withDeadlineAfter(PROBE_TIMEOUT_SECONDS, TimeUnit.SECONDS);
    try {
      ClientCall<ProbeRequest, ProbeResponse> call =
          channels.apply(address).newCall(ProbeServiceGrpc.getProbeMethod(), options);
      call.start(
          new ClientCall.Listener<>() {
            @Override
            public void onClose(Status status, Metadata trailers) {
              vote.complete(
                  Monitor.SILENT_CODES.contains(status.getCode())
                      ? Optional.empty()
                      : Optional.ofNullable(trailers.get(HEADER)).or(() -> Optional.of("")));
            }
          },
          new Metadata());
      call.request(1);
      call.sendMessage(ProbeRequest.getDefaultInstance());
      call.halfClose();
    } catch (RuntimeException e) {
      // The client is closed or an interceptor has failed. The call that waits reports that.
      vote.complete(Optional.empty());
    }
    return vote;
  }

  private void decide(boolean endsSurvey) {
    CompletableFuture<Void> ended;
    boolean switched;
    synchronized (this) {
      ended = survey;
      if (!endsSurvey && ended != null) {
        return;
      }
      String before = uid;
      count();
      onCounted.run();
      switched = !before.isEmpty() && !before.equals(uid);
      survey = null;
      inDoubt &= !endsSurvey;
      if (!inDoubt && !votes.isEmpty()) {
        Duration interval = disagreement.isEmpty() ? INTERVAL : DISPUTED_INTERVAL;
        dueNanos = System.nanoTime() + interval.toNanos();
      }
    }
    if (switched) {
      onSwitch.run();
    }
    if (ended != null) {
      ended.complete(null);
    }
  }

  private void count() {
    Map<String, List<String>> clusters = new LinkedHashMap<>();
    List<String> voted = voters.stream().filter(a -> !votes.getOrDefault(a, "").isEmpty()).toList();
    voted.forEach(a -> clusters.computeIfAbsent(votes.get(a), one -> new ArrayList<>()).add(a));
    String winner =
        clusters.keySet().stream()
            .filter(one -> 2 * clusters.get(one).size() > voted.size())
            .findAny()
            .orElse("");
    String before = disagreement;
    disagreement =
        clusters.size() < 2
            ? ""
            : clusters.keySet().stream()
                .map(one -> "cluster " + one + " at " + String.join(", ", clusters.get(one)))
                .collect(
                    Collectors.joining("; ", "the endpoints belong to different clusters (", ")"));
    if (clusters.size() > 1 && winner.isEmpty()) {
      tie = disagreement + ", and none has a majority";
      foreign = Set.of();
      return;
    }
    uid = winner;
    foreign = voted.stream().filter(a -> !winner.equals(votes.get(a))).collect(Collectors.toSet());
    tie = null;
    if (!disagreement.isEmpty() && !disagreement.equals(before)) {
      System.getLogger(KindredClient.class.getName())
          .log(
              System.Logger.Level.WARNING,
              disagreement + ", so this client uses only cluster " + winner);
    }
  }
}
