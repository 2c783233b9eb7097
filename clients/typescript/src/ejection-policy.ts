/** Decides which endpoints to probe and to eject. Every client library runs the cases in clients/conformance/ejection-policy.json. */

/** A probe is late if it takes this many times as long as the fastest one, plus the margin and the endpoint's distance. */
const LATE_FACTOR = 4;
export const LATE_MARGIN_MS = 25;
const DISTANCE_MS_MAX = 200;
/** This margin is much longer, so that a node that is merely busy gets to finish its calls. */
const SILENT_MARGIN_MS = 300;
/** A full link drops packets, and TCP delivers nothing until it has resent them. */
const FULL_LINK_MARGIN_MS = 1500;
/** Moving a watch is expensive. If thousands of them left after a short pause, they would overload the next node. */
const DOWN_MS = 3000;
const TICKS_TO_EJECT = 2;
const TICKS_TO_READMIT = 8;
const STREAM_PROBE_INTERVAL_MS = 250;
/** A watch waits out seconds of silence anyway, and every probe costs its node a wake-up. */
const WATCH_PROBE_INTERVAL_MS = 1000;
/** This limit keeps a client of a large, busy cluster from adding much to its load. */
const PROBES_PER_TICK_MAX = 8;
/** Fewer bytes in a tick aren't progress, because a proxy in front of a frozen node still sends control frames. */
const PROGRESS_BYTES_MIN = 1024;

/** What the probes have shown about one endpoint. */
export class EndpointHealth {
  /** True if the endpoint is a last resort. */
  isEjected = false;
  /** True if the endpoint is ejected, but still responds to probes. */
  isBusy = false;
  /** True if the endpoint's calls should move to another one. */
  isUnresponsive = false;
  /** True if the endpoint's watches should move too. */
  isDown = false;
  /** The caller sets this field and the next two before each tick. */
  hasWaitingCall = false;
  /** True if a stream other than a watch is open. */
  hasStream = false;
  hasWatch = false;
  /** The number of consecutive ticks that contradict `isEjected`. */
  streak = 0;
  isProbing = false;
  sentMs: number = Number.NEGATIVE_INFINITY;
  endedMs: number = Number.NEGATIVE_INFINITY;
  /** The start of the first probe after the last response. */
  silentSinceMs: number | undefined;
  /** The caller sets this field when a call succeeds or data arrives, because a probe can wait behind other calls. */
  progressMs: number = Number.NEGATIVE_INFINITY;
  /** Undefined unless a probe has succeeded since the last tick. */
  roundTripMs: number | undefined;
  /** The shortest round trip so far. */
  distanceMs: number | undefined;
  #receivedBytes = 0;

  /** True if a leader should get its writes. It is busier than its followers, which would only forward them. */
  get mayLead(): boolean {
    return !this.isEjected || this.isBusy;
  }

  /** Takes the number of bytes that the endpoint's connection has received so far. Call it before each tick. */
  received(nowMs: number, totalBytes: number, hasUpload: boolean): void {
    // While a probe waits behind an upload, only small window updates arrive.
    const bytesMin = hasUpload && this.#trustsWindowUpdates(nowMs) ? 1 : PROGRESS_BYTES_MIN;
    if (totalBytes - this.#receivedBytes >= bytesMin) this.progressMs = nowMs;
    this.#receivedBytes = totalBytes;
  }

  /** A proxy sends a window update for each repeated probe, even if its node is frozen, so only later ones count. */
  #trustsWindowUpdates(nowMs: number): boolean {
    return this.isProbing && (this.sentMs === this.silentSinceMs || nowMs - this.sentMs > SILENT_MARGIN_MS);
  }

  probeSent(nowMs: number): void {
    this.isProbing = true;
    this.sentMs = nowMs;
    this.silentSinceMs ??= nowMs;
  }

  probeEnded(nowMs: number, hasResponded: boolean): void {
    this.isProbing = false;
    this.endedMs = nowMs;
    if (!hasResponded) return;
    this.silentSinceMs = undefined;
    this.roundTripMs = nowMs - this.sentMs;
    this.distanceMs = Math.min(this.distanceMs ?? DISTANCE_MS_MAX, this.roundTripMs);
  }
}

/** Ejects and readmits endpoints. If none has responded, the client itself may be at fault, so nothing changes. */
export function judge(nowMs: number, all: readonly EndpointHealth[]): void {
  const admitted = all.filter(({ isEjected }) => !isEjected);
  const fastestMs = fastestOf(admitted) ?? fastestOf(all);
  let room = Math.max(1, Math.floor(all.length / 3)) - (all.length - admitted.length);
  const marginMs = all.some((one) => fillsLink(nowMs, one)) ? FULL_LINK_MARGIN_MS : SILENT_MARGIN_MS;
  for (const health of all) {
    const { roundTripMs, silentSinceMs = nowMs, distanceMs = 0, isEjected } = health;
    health.roundTripMs = undefined;
    health.isUnresponsive = false;
    health.isDown = false;
    const silenceMs = nowMs - silentSinceMs;
    health.isBusy &&= silenceMs <= SILENT_MARGIN_MS;
    if (fastestMs === undefined) continue;
    const isLate =
      Math.max(roundTripMs ?? 0, silenceMs) > LATE_FACTOR * fastestMs + LATE_MARGIN_MS + distanceMs;
    const stalledMs = Math.min(silenceMs, nowMs - health.progressMs);
    const isSilent = stalledMs > LATE_FACTOR * fastestMs + marginMs;
    if (isLate || roundTripMs !== undefined) count(health, isLate, isSilent || room > 0);
    if (health.isEjected && !isEjected) room -= 1;
    health.isBusy = health.isEjected && (health.isBusy || roundTripMs !== undefined);
    health.isUnresponsive = health.isEjected && isSilent;
    health.isDown = health.isUnresponsive && stalledMs > DOWN_MS;
  }
}

/** Returns the suspects, and one other endpoint if a comparison or the caller needs one. */
export function dueForProbe(
  nowMs: number,
  all: readonly EndpointHealth[],
  needsOther: boolean,
): readonly EndpointHealth[] {
  const due = all.filter(
    (one) =>
      isSuspect(one) ||
      (one.hasStream && nowMs - one.sentMs >= STREAM_PROBE_INTERVAL_MS) ||
      (one.hasWatch && nowMs - one.sentMs >= WATCH_PROBE_INTERVAL_MS),
  );
  const others = all.filter((one) => !due.includes(one));
  if (others.length > 0 && (needsOther || all.some((one) => isSuspect(one) && !staysDown(one))))
    due.push(others.reduce((oldest, one) => (one.sentMs < oldest.sentMs ? one : oldest)));
  // Endpoints whose calls are stuck go first, and the others take turns.
  const stuck = (one: EndpointHealth): number =>
    Number(one.hasWaitingCall && nowMs - one.progressMs > SILENT_MARGIN_MS);
  return due
    .filter(({ isProbing }) => !isProbing)
    .sort((a, b) => stuck(b) - stuck(a) || Number(a.sentMs > b.sentMs) - Number(a.sentMs < b.sentMs))
    .slice(0, PROBES_PER_TICK_MAX);
}

/** Reports whether the endpoint has recently made progress long after a probe that is still waiting. */
function fillsLink(nowMs: number, { silentSinceMs = nowMs, progressMs }: EndpointHealth): boolean {
  return progressMs - silentSinceMs > SILENT_MARGIN_MS && nowMs - progressMs <= FULL_LINK_MARGIN_MS;
}

function fastestOf(some: readonly EndpointHealth[]): number | undefined {
  const roundTripsMs = some.flatMap(({ roundTripMs }) => roundTripMs ?? []);
  return roundTripsMs.length === 0 ? undefined : Math.min(...roundTripsMs);
}

function count(health: EndpointHealth, isLate: boolean, mayEject: boolean): void {
  health.streak = isLate === health.isEjected ? 0 : health.streak + 1;
  if (health.isEjected ? health.streak >= TICKS_TO_READMIT : health.streak >= TICKS_TO_EJECT && mayEject) {
    health.isEjected = isLate;
    health.streak = 0;
  }
}

function isSuspect({ hasWaitingCall, silentSinceMs, isEjected, streak }: EndpointHealth): boolean {
  return hasWaitingCall || silentSinceMs !== undefined || isEjected || streak > 0;
}

/** An endpoint that stays down needs no comparison, so an outage adds no load to the others. */
function staysDown({
  isEjected,
  silentSinceMs,
  hasWaitingCall,
  hasStream,
  hasWatch,
}: EndpointHealth): boolean {
  return isEjected && silentSinceMs !== undefined && !hasWaitingCall && !hasStream && !hasWatch;
}
