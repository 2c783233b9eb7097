/**
 * Records client requests and responses for the checkers. An attempt is recorded when it starts, and its outcome stays unknown
 * until a response arrives.
 */

import { assert } from '../../src/core/assert.ts';
import type { Dot } from '../../src/core/causality/clocks.ts';
import type { ContextTokens } from '../../src/core/causality/record-codec.ts';
import type { Clock } from '../../src/env/env.ts';
import type { Timestamp } from '../../src/gen/google/protobuf/timestamp.ts';
import type { GetResponse } from '../../src/gen/kindred/v1/kv.ts';
import {
  type ErrorDetail,
  type ReadReport,
  type Version,
  type Dot as WireDot,
  WriteOutcome,
  type WriteReport,
} from '../../src/gen/kindred/v1/types.ts';
import type {
  Attempt,
  ClockEntries,
  DotName,
  ReadAttempt,
  SeenContext,
  SeenVersion,
  WriteAttempt,
} from '../checkers/history.ts';
import type { KeyAttempt, KeyState } from '../checkers/linearizable-keys.ts';
import type { TotalCall } from '../checkers/running-totals.ts';
import type { UpdateAttempt } from '../checkers/updates-count.ts';
import type { Trace } from '../simulation/kernel/trace.ts';
import type { KeyName } from '../simulation/plan/seed-plan.ts';
import { contextTokens } from '../support/context-tokens.ts';
import { recordKeyOfText } from './key-text.ts';
import { valueText } from './value-text.ts';

export interface CallFailure {
  readonly code: number;
  readonly message: string;
  /** Absent if the failure didn't come from a server. */
  readonly detail: ErrorDetail | undefined;
}

/** The response to any kind of write. */
export interface ReplicaWriteResponse {
  /** Absent for a touch. */
  readonly dot: WireDot | undefined;
  readonly context: Uint8Array;
  readonly report: WriteReport | undefined;
}

/** A context token and its decoded contents. */
export interface HeldContext {
  readonly token: Uint8Array;
  readonly seen: SeenContext;
}

type Recorded = 'kind' | 'id' | 'invokedMs' | 'returnedMs' | 'outcome';
/** The fields that a client supplies for a new write. For a retry, `write` is the ID of the first attempt. */
export type BegunWrite = Omit<WriteAttempt, Recorded | 'write'> & { readonly write: number | undefined };
/** The fields that a client supplies for a new read. */
export type BegunRead = Omit<ReadAttempt, Recorded>;

export interface HistoryRecorderDependencies {
  /** Shared by all clients. */
  readonly clock: Pick<Clock, 'monotonicMs'>;
  /** Context tokens are bound to this ID. */
  readonly clusterId: string;
  readonly trace?: Trace | undefined;
  /** Called when an attempt starts. */
  readonly onBegun?: ((attempt: Attempt) => void) | undefined;
  /** Called after a successful read is recorded. */
  readonly onReadDone?: ((attempt: ReadAttempt) => void) | undefined;
  /** Called after a successful write is recorded. */
  readonly onWriteDone?: ((attempt: WriteAttempt) => void) | undefined;
}

/** All attempts on one key. */
export interface RecordedKey extends KeyName {
  readonly recordKey: Uint8Array;
  readonly attempts: readonly Attempt[];
}

interface KeyLog extends RecordedKey {
  readonly attempts: Attempt[];
}

const unheard = 'no response yet';
const codeUnknown = 2;

export class HistoryRecorder {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #tokens: ContextTokens;
  readonly #trace: Trace | undefined;
  readonly #onWriteDone: ((attempt: WriteAttempt) => void) | undefined;
  readonly #onBegun: ((attempt: Attempt) => void) | undefined;
  readonly #onReadDone: ((attempt: ReadAttempt) => void) | undefined;
  readonly #keys = new Map<string, KeyLog>();
  #nextId = 1;
  #underWay = 0;

  constructor({ clock, clusterId, trace, onBegun, onReadDone, onWriteDone }: HistoryRecorderDependencies) {
    this.#clock = clock;
    this.#tokens = contextTokens(clusterId);
    this.#trace = trace;
    this.#onBegun = onBegun;
    this.#onReadDone = onReadDone;
    this.#onWriteDone = onWriteDone;
  }

  /** Returns the keys in order of first use. */
  keys(): readonly RecordedKey[] {
    return [...this.#keys.values()];
  }

  /** The number of attempts started. */
  get attempts(): number {
    return this.#nextId - 1;
  }

  /** The number of attempts in flight. */
  get underWay(): number {
    return this.#underWay;
  }

  /** Decodes a context token. Throws if it is corrupt or belongs to another key. */
  open(name: KeyName, token: Uint8Array): HeldContext {
    const opened = this.#tokens.decode(token, this.#keyLog(name).recordKey, 'context');
    if (opened === undefined) return { token, seen: nothingSeen };
    return { token, seen: { clock: opened.clock.map(entryOf), dots: opened.dots.map(dotName) } };
  }

  /** All CRDT updates. */
  readonly updates: UpdateAttempt[] = [];

  /** All additions to linearizable counters. */
  readonly totals: TotalCall[] = [];

  /** All operations on linearizable keys. */
  readonly keyAttempts: KeyAttempt[] = [];
  #keyStates = 0;

  /** Returns a unique value for a put to a linearizable key. */
  nextKeyState(): KeyState {
    return ++this.#keyStates;
  }

  get nowMs(): number {
    return this.#clock.monotonicMs();
  }

  beginUpdate({ bucket, key }: KeyName, member: string | undefined, hasContext: boolean): UpdateAttempt {
    const invokedMs = this.#clock.monotonicMs();
    const update: UpdateAttempt = {
      bucket,
      key,
      member,
      hasContext,
      invokedMs,
      returnedMs: Number.POSITIVE_INFINITY,
      attempts: 0,
      outcome: 'unknown',
    };
    this.updates.push(update);
    return update;
  }

  endUpdate(update: UpdateAttempt, outcome: UpdateAttempt['outcome']): void {
    update.outcome = outcome;
    update.returnedMs = this.#clock.monotonicMs();
  }

  beginWrite(begun: BegunWrite): WriteAttempt {
    const id = this.#nextId;
    const attempt: WriteAttempt = {
      ...begun,
      kind: 'write',
      id,
      write: begun.write ?? id,
      invokedMs: this.#clock.monotonicMs(),
      returnedMs: Number.POSITIVE_INFINITY,
      outcome: {
        kind: 'unknown',
        code: codeUnknown,
        reason: undefined,
        safeToRetry: false,
        message: unheard,
      },
    };
    this.#begin(attempt);
    if (this.#trace !== undefined) this.#notify(attempt, beginningOf(attempt));
    return attempt;
  }

  beginRead(begun: BegunRead): ReadAttempt {
    const attempt: ReadAttempt = {
      ...begun,
      kind: 'read',
      id: this.#nextId,
      invokedMs: this.#clock.monotonicMs(),
      returnedMs: Number.POSITIVE_INFINITY,
      outcome: { kind: 'failed', code: codeUnknown, reason: undefined, message: unheard },
    };
    this.#begin(attempt);
    if (this.#trace !== undefined) {
      const least = attempt.minContext === undefined ? '' : ' with min_context';
      this.#notify(attempt, `reads at ${attempt.level}${least}`);
    }
    return attempt;
  }

  /** If the response has no dot, it is inferred from the context (see `addedDot`). */
  writeResponded(attempt: WriteAttempt, response: ReplicaWriteResponse): HeldContext {
    const held = this.open(attempt, response.context);
    const { report } = response;
    let dot: DotName | undefined;
    if (response.dot !== undefined) dot = dotName(response.dot);
    else if (report !== undefined) dot = addedDot(attempt.context ?? nothingSeen, held.seen);
    this.#end(attempt);
    attempt.outcome = {
      kind: 'done',
      dot,
      context: held.seen,
      acked: report?.acked ?? 0,
      synced: report?.synced ?? 0,
      hinted: report?.hinted ?? 0,
      replayed: report?.replayed ?? false,
      coordinator: report?.coordinator ?? '',
      mapVersion: report?.topologyEpoch,
    };
    if (this.#trace !== undefined) {
      const made = dot ?? (report === undefined ? 'nothing to touch' : 'a version with an unknown dot');
      this.#notify(attempt, `done: ${made}${report?.replayed === true ? ' (replayed)' : ''}`);
    }
    this.#onWriteDone?.(attempt);
    return held;
  }

  writeFailed(attempt: WriteAttempt, { code, message, detail }: CallFailure): void {
    this.#end(attempt);
    const certain = detail !== undefined && detail.writeOutcome === WriteOutcome.WRITE_OUTCOME_NOT_APPLIED;
    attempt.outcome = certain
      ? { kind: 'not-applied', code, reason: detail.reason, message }
      : {
          kind: 'unknown',
          code,
          reason: detail?.reason,
          safeToRetry: detail?.safeToRetry ?? false,
          message,
        };
    if (this.#trace !== undefined) this.#notify(attempt, `${attempt.outcome.kind}: ${code} ${message}`);
  }

  readResponded(attempt: ReadAttempt, response: GetResponse): HeldContext {
    const held = this.open(attempt, response.context);
    const report = response.report as ReadReport;
    this.#end(attempt);
    attempt.outcome = {
      kind: 'done',
      // CRDT values are not versions, and `updates-count` checks them.
      versions: response.versions.filter(({ body }) => body?.$case !== 'merged').map(seenVersion),
      context: held.seen,
      answered: report.replicasAnswered,
      agreed: report.replicasAgreed,
      repaired: report.repairStarted,
      coordinator: report.coordinator,
      mapVersion: report.topologyEpoch,
    };
    if (this.#trace !== undefined) {
      const values = attempt.outcome.versions.map(({ value }) => value ?? 'deleted');
      this.#notify(attempt, values.length === 0 ? 'finds nothing' : `finds ${values.join(', ')}`);
    }
    this.#onReadDone?.(attempt);
    return held;
  }

  readFailed(attempt: ReadAttempt, { code, message, detail }: CallFailure): void {
    this.#end(attempt);
    attempt.outcome = { kind: 'failed', code, reason: detail?.reason, message };
    if (this.#trace !== undefined) this.#notify(attempt, `failed: ${code} ${message}`);
  }

  #keyLog({ bucket, key }: KeyName): KeyLog {
    const name = `${bucket}/${key}`;
    let log = this.#keys.get(name);
    if (log === undefined) {
      log = { bucket, key, recordKey: recordKeyOfText(bucket, key), attempts: [] };
      this.#keys.set(name, log);
    }
    return log;
  }

  #begin(attempt: Attempt): void {
    this.#nextId++;
    this.#underWay++;
    this.#keyLog(attempt).attempts.push(attempt);
    this.#onBegun?.(attempt);
  }

  #end(attempt: Attempt): void {
    assert(attempt.returnedMs === Number.POSITIVE_INFINITY, `attempt ${attempt.id} ended twice`);
    this.#underWay--;
    attempt.returnedMs = this.#clock.monotonicMs();
  }

  #notify(attempt: Attempt, text: string): void {
    this.#trace?.add({
      atMicros: Math.round(this.#clock.monotonicMs() * 1000),
      kind: 'client',
      at: attempt.client,
      peer: attempt.node,
      key: `${attempt.bucket}/${attempt.key}`,
      attempt: attempt.id,
      text,
    });
  }
}

/** The empty context. */
export const nothingSeen: SeenContext = { clock: [], dots: [] };

export function dotName({ replica, epoch, counter }: Dot | WireDot): DotName {
  return `${replica}/${epoch}/${counter}`;
}

function entryOf({ replica, epoch, counter }: Dot | WireDot): ClockEntries[number] {
  return [replica, epoch, counter];
}

export function seenVersion(version: Version): SeenVersion {
  const { body, dot, clock, writtenAt, expireTime } = version;
  assert(dot !== undefined && writtenAt !== undefined, 'a version must have a dot and a timestamp');
  return {
    dot: dotName(dot),
    clock: clock?.entries.map(entryOf) ?? [],
    value: body?.$case === 'value' ? valueText(body.value.data) : undefined,
    writtenAtMicros: microsOf(writtenAt),
    expiresAtMicros: expireTime === undefined ? undefined : microsOf(expireTime),
  };
}

function microsOf({ seconds, nanos }: Timestamp): number {
  return seconds * 1_000_000 + Math.floor(nanos / 1000);
}

/**
 * Returns the one dot that `after` adds to `before`, or `undefined` if it adds none or several. A write's response covers its
 * context plus the write, so this recovers the dot of a touch.
 */
export function addedDot(before: SeenContext, after: SeenContext): DotName | undefined {
  let added: DotName | undefined;
  for (const [replica, epoch, counter] of after.clock) {
    const known = before.clock.find((entry) => entry[0] === replica && entry[1] === epoch)?.[2] ?? 0;
    if (known === counter) continue;
    if (known !== counter - 1 || added !== undefined) return undefined;
    added = `${replica}/${epoch}/${counter}`;
  }
  for (const dot of after.dots) {
    if (before.dots.includes(dot)) continue;
    if (added !== undefined) return undefined;
    added = dot;
  }
  return added;
}

function beginningOf(attempt: WriteAttempt): string {
  const { action, value, causality, level, sloppy, durability, requestId, ttlMs, write, id } = attempt;
  const what = value === undefined ? action : `${action} ${value}`;
  const again =
    write === id ? '' : `, again${attempt.isRetry === true ? ' as a retry' : ''} (write ${write})`;
  const lifetime = ttlMs === undefined ? '' : `, ttl ${ttlMs} ms`;
  const named = requestId === undefined ? '' : `, request ${requestId}`;
  return `${what}, ${causality}, at ${level}${sloppy === true ? ' (sloppy)' : ''}, ${durability}${lifetime}${named}${again}`;
}
