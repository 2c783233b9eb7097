/**
 * Reads and writes linearizable keys, usually with a condition, and retries through other nodes. `linearizable-keys` checks the
 * results.
 */

import { roundOf, stampOf, stampsPerRound } from '../../../src/core/cluster-map/stamp.ts';
import type { GetResponse, PutRequest } from '../../../src/gen/kindred/v1/kv.ts';
import { ErrorReason, WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import type { KeyAttempt, KeyState, KeyTest } from '../../checkers/linearizable-keys.ts';
import type { ClientCalls } from '../client-calls.ts';
import type { CallResult, ClientTransport } from '../client-transport.ts';
import { keyOf } from '../intended-operation.ts';
import type { KnownKey } from '../known-key.ts';
import { anotherNode, drawRequestId, drawTimeoutMs, pickKey, pickNode } from '../operation-draw.ts';

const attemptsMax = 4;
const pollTimeoutMs = 100;

/** The last state of a key that a client saw. */
interface Seen {
  readonly state: KeyState;
  readonly revision: number;
}

const seenOf = new WeakMap<KnownKey, Seen>();
const neverSeen: Seen = { state: 0, revision: 0 };

export async function linearizerTurn(calls: ClientCalls): Promise<void> {
  const { random } = calls;
  const known = pickKey(calls);
  const drawn = random.below(100);
  if (drawn < 40) await readKey(calls, known);
  else if (drawn < 80) await write(calls, known, 'put');
  else if (drawn < 95) await write(calls, known, 'delete');
  else await write(calls, known, 'touch');
}

/** Reads continuously with a short timeout, so that an unresponsive node doesn't stall the client. */
export async function pollerTurn(calls: ClientCalls): Promise<void> {
  await readKey(calls, pickKey(calls), pickNode(calls), pollTimeoutMs);
}

/** Reads the key and records the result. Returns true if the read succeeded. */
export async function readKey(
  calls: ClientCalls,
  known: KnownKey,
  through: ClientTransport = pickNode(calls),
  timeoutMs: number = drawTimeoutMs(calls.random),
): Promise<boolean> {
  const log = begin(calls, known, { kind: 'read', write: 0, test: undefined, ttlMs: undefined });
  const result = await calls.counted(through.get({ key: keyOf(known), options: undefined }, { timeoutMs }));
  if (result.kind === 'failed') return false;
  const seen = stateOf(result.response);
  seenOf.set(known, seen);
  end(calls, log, { kind: 'shows', state: seen.state });
  return true;
}

async function write(calls: ClientCalls, known: KnownKey, kind: 'put' | 'delete' | 'touch'): Promise<void> {
  const { random } = calls;
  const seen = seenOf.get(known) ?? neverSeen;
  const test = drawTest(calls, kind, seen);
  const ttlMs =
    kind === 'touch' || (kind === 'put' && random.percent(15)) ? random.between(500, 4_000) : undefined;
  const written = kind === 'put' ? calls.recorder.nextKeyState() : 0;
  const hasId = random.percent(80);
  const isFinal = test?.kind === 'unchanged';
  const asked = { kind, write: written, test, ttlMs } as const;
  const log = begin(calls, known, asked);
  const options = {
    strength: undefined,
    handoff: 0,
    durability: 0,
    requestId: drawRequestId(calls),
  } as const;
  let through = pickNode(calls);
  let sentMs = log.invokedMs;
  for (let attempt = 1; attempt <= attemptsMax; attempt++) {
    const how = { ...options, requestId: hasId ? options.requestId : new Uint8Array(0), retry: attempt > 1 };
    const result = await send(calls, known, { ...asked, seen, options: how }, through);
    if (result.kind === 'applied') {
      seenOf.set(known, { state: kind === 'touch' ? seen.state : written, revision: result.revision });
      // A touch keeps the current value without returning it.
      if (kind === 'touch') seenOf.delete(known);
      end(calls, log, result);
      return;
    }
    if (result.kind === 'shows') {
      // Without a revision, the outcome stays unknown, but only an attempt that was still in the network can take effect.
      if (attempt > 1 && !isFinal) {
        end(calls, log, { kind: 'not-applied' });
        begin(calls, known, asked, sentMs);
        const last = begin(calls, known, asked, sentMs);
        end(calls, last, { kind: 'shows', state: result.state });
      } else end(calls, log, { kind: 'shows', state: result.state });
      seenOf.set(known, result);
      return;
    }
    if (result.kind === 'not-applied' && attempt === 1) {
      end(calls, log, { kind: 'not-applied' });
      return;
    }
    if (!hasId || result.kind === 'forgotten' || calls.remaining <= 0) return;
    await calls.pause(random.between(1, 300));
    through = anotherNode(calls, through);
    sentMs = calls.recorder.nowMs;
  }
}

type Sent =
  | { readonly kind: 'applied'; readonly revision: number }
  | ({ readonly kind: 'shows' } & Seen)
  | { readonly kind: 'unknown' | 'not-applied' | 'forgotten' };

interface AskedWrite extends Pick<KeyAttempt, 'kind' | 'write' | 'test' | 'ttlMs'> {
  readonly seen: Seen;
  readonly options: PutRequest['options'];
}

async function send(
  calls: ClientCalls,
  known: KnownKey,
  { kind, write: written, test, ttlMs, seen, options }: AskedWrite,
  through: ClientTransport,
): Promise<Sent> {
  const key = keyOf(known);
  const timeoutMs = drawTimeoutMs(calls.random);
  const condition = test && conditionOf(test, seen);
  const shared = { key, causality: undefined, options, returnCurrent: true, ...(condition && { condition }) };
  if (kind === 'put') {
    const value = { data: Buffer.from(String(written)), contentType: '', metadata: {} };
    const request = { ...shared, value, expiry: ttlMs === undefined ? undefined : ttlOf(ttlMs) };
    return outcomeOf(await calls.counted(through.put(request, { timeoutMs })));
  }
  if (kind === 'delete') return outcomeOf(await calls.counted(through.delete(shared, { timeoutMs })));
  const touched = await calls.counted(
    through.touch(
      { key, expiry: ttlOf(ttlMs as number), context: new Uint8Array(0), options },
      { timeoutMs },
    ),
  );
  if (touched.kind === 'failed') return failureOf(touched);
  return touched.response.applied ? { kind: 'applied', revision: 0 } : { kind: 'shows', ...neverSeen };
}

function outcomeOf(
  result: CallResult<{
    readonly applied?: boolean | undefined;
    readonly revision?: number | undefined;
    readonly current?: GetResponse | undefined;
  }>,
): Sent {
  if (result.kind === 'failed') return failureOf(result);
  const { applied, revision = 0, current } = result.response;
  if (applied === true) return { kind: 'applied', revision };
  if (current === undefined) throw new Error('a rejected write did not return the current state');
  return { kind: 'shows', ...stateOf(current) };
}

function failureOf({ detail }: Extract<CallResult<unknown>, { readonly kind: 'failed' }>): Sent {
  if (detail?.reason === ErrorReason.ERROR_REASON_REQUEST_FORGOTTEN) return { kind: 'forgotten' };
  const isCertain = detail?.writeOutcome === WriteOutcome.WRITE_OUTCOME_NOT_APPLIED;
  return { kind: isCertain ? 'not-applied' : 'unknown' };
}

function stateOf({ versions, revision = 0 }: GetResponse): Seen {
  const body = versions[0]?.body;
  return { state: body?.$case === 'value' ? Number(Buffer.from(body.value.data).toString()) : 0, revision };
}

function drawTest({ random }: ClientCalls, kind: KeyAttempt['kind'], seen: Seen): KeyTest | undefined {
  if (kind === 'touch') return { kind: 'present' };
  const drawn = random.below(100);
  if (drawn < 45) return { kind: 'unchanged', since: seen.state };
  if (drawn < 75) return { kind: kind === 'put' ? 'absent' : 'present' };
  return drawn >= 90 && seen.state === 0 ? { kind: 'foreign' } : undefined;
}

function conditionOf(test: KeyTest, { revision }: Seen): PutRequest['condition'] {
  if (test.kind === 'unchanged') return { test: { $case: 'revision', value: revision } };
  // Leaders never issue the last version number of a ballot.
  if (test.kind === 'foreign')
    return {
      test: { $case: 'revision', value: stampOf(Math.max(1, roundOf(revision)), stampsPerRound - 1) },
    };
  return { test: { $case: test.kind, value: true } };
}

function ttlOf(ttlMs: number): { readonly $case: 'ttl'; readonly value: { seconds: number; nanos: number } } {
  const seconds = Math.floor(ttlMs / 1_000);
  return { $case: 'ttl', value: { seconds, nanos: (ttlMs % 1_000) * 1_000_000 } };
}

function begin(
  { recorder, name }: ClientCalls,
  { name: { bucket, key } }: KnownKey,
  asked: Pick<KeyAttempt, 'kind' | 'write' | 'test' | 'ttlMs'>,
  invokedMs: number = recorder.nowMs,
): KeyAttempt {
  const attempt: KeyAttempt = {
    ...asked,
    ...{
      bucket,
      key,
      client: name,
      invokedMs,
      returnedMs: Number.POSITIVE_INFINITY,
      outcome: { kind: 'unknown' },
    },
  };
  recorder.keyAttempts.push(attempt);
  return attempt;
}

function end({ recorder }: ClientCalls, attempt: KeyAttempt, outcome: KeyAttempt['outcome']): void {
  attempt.outcome = outcome;
  attempt.returnedMs = recorder.nowMs;
}
