/**
 * Probes the endpoints on which calls are waiting, and cancels the calls of an unresponsive one. The `kindred` CLI uses this module
 * with its own transport, so the module must not import gRPC or generated code.
 */

import { dueForProbe, type EndpointHealth, judge, LATE_MARGIN_MS } from './ejection-policy.ts';
import { CLOCK_LIFETIME_MS, ClusterClock } from './start-deadline.ts';
import { type Deferred, deferred, resolvedOrAborted } from './waiting.ts';

/** This is an average. Ticks are random, so that they can't fall in step with a node whose CPU is throttled. */
const TICK_MS = 100;
const IDLE_TICKS_MAX = 10;
const PROBE_TIMEOUT_MS = 1000;
/** Any other status comes from the node. */
const SILENT_CODES: readonly string[] = ['UNAVAILABLE', 'DEADLINE_EXCEEDED', 'CANCELLED', 'UNKNOWN'];

export const UNRESPONSIVE = 'the node stopped responding';

export interface ProbeResult {
  /** The name of the gRPC status code. */
  readonly code: string;
  readonly clockMicros?: number | undefined;
  readonly identity?: number | undefined;
  readonly clusterUid?: string | undefined;
}

/** Converts a probe's result for a `ClusterProbe`. */
export function clusterOf({ code, clusterUid = '' }: ProbeResult): string | undefined {
  return SILENT_CODES.includes(code) ? undefined : clusterUid;
}

export interface Monitored {
  readonly health: EndpointHealth;
  /** Never rejects. */
  probe(signal: AbortSignal): Promise<ProbeResult>;
  /** The number of bytes that have arrived on the connection that carries the probes. */
  receivedBytes?(): number;
}

/** An attempt or a stream that is in progress. */
export interface Flight {
  readonly health: EndpointHealth;
  readonly kind: 'call' | 'key-write' | 'stream' | 'watch';
  readonly startedMs: number;
  /** How long the flight must run before it is safe to resend. */
  readonly windowMs: number;
  readonly cancel: (() => void) | undefined;
  isUpload: boolean;
  isAbandoned: boolean;
}

/** The monitor's timer runs only while the client is in use. */
export class Monitor {
  readonly clock: ClusterClock = new ClusterClock();
  readonly #endpoints: () => readonly Monitored[];
  readonly #flights = new Set<Flight>();
  /** The probes in flight. `checked` resolves when the probe has ended or the endpoint is ejected. */
  readonly #probes = new Map<EndpointHealth, { checked: Deferred<void>; abort: AbortController }>();
  #timer: NodeJS.Timeout | undefined;
  #ticksLeft = 0;

  /** `endpoints` returns the endpoints that the client may currently use. */
  constructor(endpoints: () => readonly Monitored[]) {
    this.#endpoints = endpoints;
  }

  begin({ health }: Monitored, kind: Flight['kind'], cancel?: () => void, windowMs = 0): Flight {
    const startedMs = performance.now();
    const flight = { health, kind, startedMs, windowMs, cancel, isUpload: false, isAbandoned: false };
    this.#flights.add(flight);
    if (!isStream(flight)) this.clock.calls += 1;
    this.#keepRunning();
    return flight;
  }

  end(flight: Flight | undefined, hasSucceeded = false): void {
    if (flight === undefined || !this.#flights.delete(flight)) return;
    if (hasSucceeded) flight.health.progressMs = performance.now();
    if (!isStream(flight)) this.clock.calls -= 1;
    if (flight.kind === 'key-write' && flight.health.mayLead)
      this.clock.slowestMs = Math.max(this.clock.slowestMs, performance.now() - flight.startedMs);
  }

  /** True if a write should call `rejects` first. Without the cluster's clock, or with a long deadline, it couldn't leave a frozen node. */
  isUnchecked({ health }: Monitored, valueBytes = 0): boolean {
    if (health.isEjected) return false;
    return performance.now() - health.endedMs > CLOCK_LIFETIME_MS || this.clock.uploads.isLong(valueBytes);
  }

  /** Probes an endpoint, and reports whether that got it ejected. */
  async rejects(
    endpoint: Monitored,
    withinMs: number,
    signal: AbortSignal = new AbortController().signal,
  ): Promise<boolean> {
    const checked = this.#probes.get(endpoint.health)?.checked ?? this.#probe(endpoint);
    this.#keepRunning();
    await resolvedOrAborted(checked.promise, signal, withinMs);
    return endpoint.health.isEjected;
  }

  /** Stops probing until the next flight begins. */
  stop(): void {
    clearTimeout(this.#timer);
    this.#ticksLeft = 0;
    for (const { abort } of this.#probes.values()) abort.abort();
  }

  #keepRunning(): void {
    if (this.#ticksLeft === 0) {
      this.clock.slowestMs = 0;
      this.#schedule();
    }
    this.#ticksLeft = IDLE_TICKS_MAX;
  }

  #schedule(): void {
    this.#timer = setTimeout(() => this.#tick(), TICK_MS * (0.5 + Math.random())).unref();
  }

  #tick(): void {
    if (this.#flights.size > 0 || --this.#ticksLeft > 0) this.#schedule();
    const nowMs = performance.now();
    const endpoints = this.#endpoints();
    const all = endpoints.map(({ health }) => health);
    const uploading = new Set<EndpointHealth>();
    for (const { health, isUpload } of this.#flights) if (isUpload) uploading.add(health);
    for (const one of endpoints)
      one.health.received(nowMs, one.receivedBytes?.() ?? 0, uploading.has(one.health));
    judge(nowMs, all);
    for (const health of all) {
      health.hasWaitingCall = false;
      health.hasStream = false;
      health.hasWatch = false;
      if (health.isEjected) this.#probes.get(health)?.checked.resolve();
    }
    for (const flight of this.#flights) inspect(flight, nowMs - flight.startedMs);
    const due = dueForProbe(nowMs, all, this.clock.tick(nowMs));
    for (const endpoint of endpoints) if (due.includes(endpoint.health)) this.#probe(endpoint);
  }

  #probe(endpoint: Monitored): Deferred<void> {
    const { health } = endpoint;
    const checked = deferred();
    const abort = new AbortController();
    const timer = setTimeout(() => abort.abort(), PROBE_TIMEOUT_MS).unref();
    this.#probes.set(health, { checked, abort });
    health.probeSent(performance.now());
    void endpoint.probe(abort.signal).then(({ code, clockMicros }) => {
      const nowMs = performance.now();
      const hasResponded = !SILENT_CODES.includes(code);
      clearTimeout(timer);
      this.#probes.delete(health);
      health.probeEnded(nowMs, hasResponded);
      if (hasResponded && !health.isEjected) this.clock.set(nowMs, clockMicros, nowMs - health.sentMs);
      checked.resolve();
    });
    return checked;
  }
}

function isStream({ kind }: Flight): boolean {
  return kind === 'stream' || kind === 'watch';
}

function inspect(flight: Flight, waitedMs: number): void {
  const { health, cancel } = flight;
  if (flight.kind === 'watch') health.hasWatch = true;
  else if (flight.kind === 'stream') health.hasStream = true;
  else if (waitedMs >= LATE_MARGIN_MS) health.hasWaitingCall = true;
  const isStuck = flight.kind === 'watch' ? health.isDown : health.isUnresponsive;
  if (!isStuck || cancel === undefined || waitedMs < flight.windowMs) return;
  flight.isAbandoned = true;
  cancel();
}
