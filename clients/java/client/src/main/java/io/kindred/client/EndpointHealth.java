package io.kindred.client;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;

/**
 * Holds what the probes have shown about one endpoint, and decides which endpoints to probe and to
 * eject. Every client library runs the cases in clients/conformance/ejection-policy.json. Times are
 * in nanoseconds. Only {@link #isEjected}, {@link #mayLead} and {@link #progressed} are
 * thread-safe.
 */
final class EndpointHealth {

  /**
   * A probe is late if it takes four times as long as the fastest one, plus this margin and the
   * endpoint's distance.
   */
  static final long LATE_MARGIN = 25_000_000;

  private static final int LATE_FACTOR = 4;
  private static final long DISTANCE_MAX = 200_000_000;

  /** This margin is much longer, so that a node that is merely busy gets to finish its calls. */
  private static final long SILENT_MARGIN = 300_000_000;

  /** A full link drops packets, and TCP delivers nothing until it has resent them. */
  private static final long FULL_LINK_MARGIN = 1_500_000_000;

  /**
   * Moving a watch is expensive. If thousands of them left after a short pause, they would overload
   * the next node.
   */
  private static final long DOWN_SILENCE = 3_000_000_000L;

  private static final int TICKS_TO_EJECT = 2;
  private static final int TICKS_TO_READMIT = 8;
  private static final long STREAM_PROBE_INTERVAL = 250_000_000;

  /** A watch waits out seconds of silence anyway, and every probe costs its node a wake-up. */
  private static final long WATCH_PROBE_INTERVAL = 1_000_000_000;

  /** This limit keeps a client of a large, busy cluster from adding much to its load. */
  private static final int PROBES_PER_TICK_MAX = 8;

  private volatile boolean ejected;

  /** True if the endpoint is ejected, but still responds to probes. */
  private volatile boolean busy;

  private boolean unresponsive;
  private boolean down;
  private boolean hasWaitingCall;
  private boolean hasStream;
  private boolean hasWatch;

  /** The number of consecutive ticks that contradict {@code ejected}. */
  private int streak;

  private boolean probing;
  private long sentAt;
  private boolean silent;

  /** The start of the first probe after the last response. */
  private long silentSince;

  /** When a call last succeeded or data last arrived. A probe can wait behind other calls. */
  private volatile long progressAt;

  /** Zero unless a probe has succeeded since the last tick. */
  private long roundTrip;

  /** The shortest round trip so far. */
  private long distance;

  EndpointHealth(long now) {
    sentAt = now - WATCH_PROBE_INTERVAL;
    progressAt = now - SILENT_MARGIN;
  }

  /**
   * Starts a tick, and ejects and readmits endpoints. If none has responded, the client itself may
   * be at fault, so nothing changes.
   */
  static void judge(long now, List<EndpointHealth> all) {
    long fastest =
        all.stream()
            .filter(one -> one.roundTrip > 0)
            .min(
                Comparator.comparing(EndpointHealth::isEjected)
                    .thenComparingLong(one -> one.roundTrip))
            .map(one -> one.roundTrip)
            .orElse(0L);
    long room = Math.max(1, all.size() / 3) - all.stream().filter(one -> one.ejected).count();
    long margin =
        all.stream().anyMatch(one -> one.fillsLink(now)) ? FULL_LINK_MARGIN : SILENT_MARGIN;
    for (EndpointHealth health : all) {
      boolean wasEjected = health.ejected;
      health.unresponsive = false;
      health.down = false;
      health.busy = health.busy && (!health.silent || now - health.silentSince <= SILENT_MARGIN);
      if (fastest > 0) {
        health.compare(now, LATE_FACTOR * fastest, margin, room > 0);
      }
      room -= health.ejected && !wasEjected ? 1 : 0;
      health.roundTrip = 0;
      health.hasWaitingCall = false;
      health.hasStream = false;
      health.hasWatch = false;
    }
  }

  /** Returns the suspects, and one other endpoint if a comparison or the caller needs one. */
  static List<EndpointHealth> dueForProbe(long now, List<EndpointHealth> all, boolean wantsOther) {
    List<EndpointHealth> due = new ArrayList<>();
    EndpointHealth other = null;
    boolean needsOther = wantsOther;
    for (EndpointHealth one : all) {
      boolean suspect = one.hasWaitingCall || one.silent || one.ejected || one.streak > 0;
      boolean streaming = one.hasStream || one.hasWatch;
      // An endpoint that stays down needs no comparison, so an outage adds no load to the others.
      boolean staysDown = one.ejected && one.silent && !one.hasWaitingCall && !streaming;
      needsOther |= suspect && !staysDown;
      long interval = one.hasStream ? STREAM_PROBE_INTERVAL : WATCH_PROBE_INTERVAL;
      if (suspect || (streaming && now - one.sentAt >= interval)) {
        due.add(one);
      } else if (other == null || one.sentAt - other.sentAt < 0) {
        other = one;
      }
    }
    if (needsOther && other != null) {
      due.add(other);
    }
    due.removeIf(one -> one.probing);
    // Endpoints whose calls are stuck go first, and the others take turns.
    due.sort(
        Comparator.comparing(
                (EndpointHealth one) ->
                    !one.hasWaitingCall || now - one.progressAt <= SILENT_MARGIN)
            .thenComparingLong(one -> one.sentAt - now));
    return due.subList(0, Math.min(due.size(), PROBES_PER_TICK_MAX));
  }

  /** Returns true if the endpoint is a last resort. */
  boolean isEjected() {
    return ejected;
  }

  /**
   * Returns true if a leader should get its writes. It is busier than its followers, which would
   * only forward them.
   */
  boolean mayLead() {
    return !ejected || busy;
  }

  /** Returns true if the endpoint's calls should move to another one. */
  boolean isUnresponsive() {
    return unresponsive;
  }

  /** Returns true if the endpoint's watches should move too. */
  boolean isDown() {
    return down;
  }

  /** Records what is in flight during this tick. */
  void addLoad(boolean waitingCall, boolean stream, boolean watch) {
    hasWaitingCall |= waitingCall;
    hasStream |= stream && !watch;
    hasWatch |= watch;
  }

  /**
   * Returns true if a window update shows an upload's progress. A proxy sends one for each repeated
   * probe, even if its node is frozen, so only later ones count.
   */
  boolean trustsWindowUpdates(long now) {
    return probing && (sentAt == silentSince || now - sentAt > SILENT_MARGIN);
  }

  void progressed(long now) {
    progressAt = now;
  }

  void probeSent(long now) {
    silentSince = silent ? silentSince : now;
    silent = true;
    probing = true;
    sentAt = now;
  }

  void probeEnded(long took, boolean responded) {
    probing = false;
    if (responded) {
      silent = false;
      roundTrip = Math.max(1, took);
      distance = Math.min(distance == 0 ? DISTANCE_MAX : distance, roundTrip);
    }
  }

  /** Returns true if there was recent progress, long after a probe that is still waiting. */
  private boolean fillsLink(long now) {
    return silent
        && progressAt - silentSince > SILENT_MARGIN
        && now - progressAt <= FULL_LINK_MARGIN;
  }

  private void compare(long now, long allowance, long margin, boolean hasRoom) {
    long silence = silent ? now - silentSince : 0;
    boolean late = Math.max(roundTrip, silence) > allowance + LATE_MARGIN + distance;
    long stalled = Math.min(silence, now - progressAt);
    boolean longSilent = stalled > allowance + margin;
    if (late || roundTrip > 0) {
      streak = late == ejected ? 0 : streak + 1;
    }
    if (ejected
        ? streak >= TICKS_TO_READMIT
        : streak >= TICKS_TO_EJECT && (longSilent || hasRoom)) {
      ejected = !ejected;
      streak = 0;
    }
    busy = ejected && (busy || roundTrip > 0);
    unresponsive = ejected && longSilent;
    down = unresponsive && stalled > DOWN_SILENCE;
  }
}
