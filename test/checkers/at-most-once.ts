/**
 * Checks that a request ID takes effect at most once, in any bucket type, however often and wherever it is sent. It uses only what
 * clients see at QUORUM. A request takes effect between its first attempt and its first acknowledgment, or the first read that shows it.
 *
 * - No increment counts twice.
 * - Once a later request has replaced a value, an increment or an expiry, no response shows it again.
 * - An acknowledged put or increment is shown until a request replaces it that hadn't taken effect before.
 *
 * The value that an update returns is checked like a read. It must therefore include every update that was acknowledged before it began.
 * The clients are in test/simulation/plain-stubs.ts.
 */

import type { Violation } from './history.ts';

export interface StubAttempt {
  readonly node: string;
  readonly sentMs: number;
  returnedMs: number;
  /** `not-applied` describes only this attempt. */
  outcome: 'done' | 'not-applied' | 'unknown';
}

export interface StubRequest {
  /** Also names the value of a put, or the counter to which an update adds 1. */
  readonly number: number;
  readonly action: 'put' | 'delete' | 'touch' | 'update';
  /** The TTL of a touch or update. A put has none. */
  readonly ttlYears: number | undefined;
  /** In the order in which they were sent. */
  readonly attempts: StubAttempt[];
}

/** The state of the key in one response. */
export interface Sighting {
  /** The number of the update that returned this state, or `undefined` for a read. */
  readonly update: number | undefined;
  readonly node: string;
  readonly sentMs: number;
  readonly returnedMs: number;
  /** How often the state includes each put or update, by its number. */
  readonly counts: ReadonlyMap<number, number>;
  /** The TTL of each value, or `undefined` for a value that never expires. Only reads report TTLs. */
  readonly ttlsYears: readonly (number | undefined)[];
}

export interface StubHistory {
  readonly bucket: string;
  readonly key: string;
  readonly requests: StubRequest[];
  readonly sightings: Sighting[];
}

/** The period in which a request can have taken effect. Each time is Infinity if it never came. */
interface Effect extends StubRequest {
  readonly fromMs: number;
  readonly untilMs: number;
  readonly acknowledgedMs: number;
}

/** Reports only the first violation, because a wrong state stays wrong. */
export function atMostOnce({ bucket, key, requests, sightings }: StubHistory): readonly Violation[] {
  const effects = requests.map((request) => effectOf(request, sightings));
  for (const sighting of sightings) {
    const begun = effects.filter(({ fromMs }) => fromMs <= sighting.returnedMs);
    const problem = excess(begun, sighting) ?? missing(begun, sighting) ?? wrongExpiry(begun, sighting);
    if (problem === undefined) continue;
    const { update, node, sentMs, returnedMs } = sighting;
    const source = update === undefined ? 'a read' : `the response to update ${update}`;
    const message = `${source} (${node}, ${spanText(sentMs, returnedMs)}) ${problem}`;
    return [{ checker: 'at-most-once', message, bucket, key, attempts: [], atMs: returnedMs }];
  }
  return [];
}

function effectOf(request: StubRequest, sightings: readonly Sighting[]): Effect {
  const { attempts, number } = request;
  const possible = attempts.filter(({ outcome }) => outcome !== 'not-applied');
  const done = attempts.filter(({ outcome }) => outcome === 'done');
  const reads = sightings.filter(({ update, counts }) => update === undefined && counts.has(number));
  return {
    ...request,
    fromMs: Math.min(...possible.map(({ sentMs }) => sentMs)),
    untilMs: Math.min(...[...done, ...reads].map(({ returnedMs }) => returnedMs)),
    acknowledgedMs: Math.min(...done.map(({ returnedMs }) => returnedMs)),
  };
}

function excess(effects: readonly Effect[], sighting: Sighting): string | undefined {
  for (const [number, count] of sighting.counts) {
    const effect = effects.find((each) => each.number === number);
    if (effect === undefined) return `shows request ${number}, although no attempt can have applied it`;
    if (count !== 1) return `counts ${textOf(effect)} ${count} times`;
    const later = successorOf(effect, effects.filter(replacesValue), sighting);
    if (later !== undefined) return `shows ${textOf(effect)}, which ${textOf(later)} had replaced`;
  }
  return undefined;
}

function missing(effects: readonly Effect[], { counts, sentMs, update }: Sighting): string | undefined {
  const replacing = effects.filter(replacesValue);
  const lost = effects.find(
    (effect) =>
      (effect.action === 'put' || effect.action === 'update') &&
      (effect.acknowledgedMs < sentMs || effect.number === update) &&
      !counts.has(effect.number) &&
      replacing.every((other) => other === effect || other.untilMs < effect.fromMs),
  );
  if (lost === undefined) return undefined;
  const resent = replacing.filter(
    (other) => other !== lost && other.attempts.some(({ returnedMs }) => returnedMs > lost.fromMs),
  );
  return `lacks ${textOf(lost)}${resent.map((other) => `; ${textOf(other)} had taken effect before it`).join('')}`;
}

function wrongExpiry(effects: readonly Effect[], sighting: Sighting): string | undefined {
  // An update sets a TTL only if it creates the value, so it replaces no expiry.
  const replacing = effects.filter(({ action }) => action !== 'update');
  // An update that overlaps a delete may have joined the deleted value.
  const updates = effects.filter(({ action, number }) => action === 'update' && sighting.counts.has(number));
  const ending = replacing.filter(
    ({ action, acknowledgedMs }) =>
      action !== 'delete' || updates.every(({ fromMs }) => fromMs > acknowledgedMs),
  );
  for (const years of sighting.ttlsYears) {
    const sources = effects.filter(({ action, ttlYears }) => action !== 'delete' && ttlYears === years);
    if (sources.some((source) => successorOf(source, ending, sighting) === undefined)) continue;
    const source = sources.at(-1);
    const later = source && successorOf(source, ending, sighting);
    if (source === undefined || later === undefined)
      return `shows a TTL that no request has set: ${years} years`;
    return `shows the expiry of ${textOf(source)}, which ${textOf(later)} had replaced`;
  }
  return undefined;
}

/** Returns a request that began after `effect` had taken effect, and that the response must reflect. */
function successorOf(effect: Effect, others: readonly Effect[], { sentMs }: Sighting): Effect | undefined {
  return others.find(({ fromMs, acknowledgedMs }) => fromMs > effect.untilMs && acknowledgedMs < sentMs);
}

function replacesValue({ action }: Effect): boolean {
  return action === 'put' || action === 'delete';
}

function textOf({ action, number, attempts }: StubRequest): string {
  const texts = attempts.map(
    ({ node, sentMs, returnedMs, outcome }) => `${node} ${spanText(sentMs, returnedMs)} ${outcome}`,
  );
  return `${action} ${number} [${texts.join(', ')}]`;
}

function spanText(fromMs: number, untilMs: number): string {
  return `${Math.floor(fromMs)}-${Math.ceil(untilMs)} ms`;
}
