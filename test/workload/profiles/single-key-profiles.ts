/** The profiles that use one key per step: `merger`, `blind`, `retrier`, `deleter` and `expirer`. */

import type { ClientCalls, Reply } from '../client-calls.ts';
import type { HeldContext } from '../history-recorder.ts';
import type { IntendedExpiry, IntendedWrite } from '../intended-operation.ts';
import type { KnownKey } from '../known-key.ts';
import {
  anotherNode,
  drawBlind,
  drawRead,
  drawRequestId,
  drawWrite,
  pickKey,
  pickNode,
  withContext,
} from '../operation-draw.ts';
import { isNotApplied, mayPass, orElseAtAny, retryPauseMs, writePersistently, writeTwice } from '../retry.ts';

/** One step of a client. */
export type Turn = (calls: ClientCalls) => Promise<void>;

/** Reads the key and replaces all siblings with one value. */
export async function resolve(calls: ClientCalls, known: KnownKey): Promise<void> {
  const read = await calls.read(
    drawRead(calls, known, { level: 'quorum', timeoutMs: 2_000 }),
    pickNode(calls),
  );
  if (read.kind === 'failed') return;
  const put = drawWrite(calls, known, {
    causality: { kind: 'context', context: read.context },
    level: 'quorum',
    timeoutMs: 2_000,
  });
  await calls.write(put, pickNode(calls));
}

/** Reads, then writes with the context, or occasionally with a stale one. */
export async function mergerTurn(calls: ClientCalls): Promise<void> {
  const { random } = calls;
  const known = pickKey(calls);
  const read = await calls.read(drawRead(calls, known), pickNode(calls));
  if (random.percent(25)) return;
  const behind = random.percent(12) && known.earlier.length > 0 ? random.pick(known.earlier) : undefined;
  const context = behind ?? (read.kind === 'done' ? read.context : known.latest);
  // Simulate think time.
  if (random.percent(30)) await calls.pause(random.between(1, 40));
  const again = await writeAsNewRequest(calls, known, context);
  // Continue from the context in the write's response.
  if (again.kind === 'done' && random.percent(25)) {
    await calls.write(drawWrite(calls, known, { causality: withContext(again.context) }), pickNode(calls));
  }
}

/** Sends a put without a request ID. After a transient rejection, it tries once more as a new write. */
async function writeAsNewRequest(
  calls: ClientCalls,
  known: KnownKey,
  context: HeldContext | undefined,
): Promise<Reply> {
  const through = pickNode(calls);
  const causality = withContext(context);
  const first = await calls.write(drawWrite(calls, known, { causality }), through);
  const atAny = (): IntendedWrite => drawWrite(calls, known, { causality, level: 'any' });
  const reply = await orElseAtAny(calls, first, atAny, through);
  if (reply.kind === 'done' || !isNotApplied(reply) || !mayPass(reply) || calls.random.percent(50))
    return reply;
  await calls.pause(retryPauseMs(calls, reply));
  return calls.write(drawWrite(calls, known, { causality }), pickNode(calls));
}

export async function readerTurn(calls: ClientCalls): Promise<void> {
  await calls.read(drawRead(calls, pickKey(calls)), pickNode(calls));
}

/** Writes without a context, and occasionally reads. */
export async function blindTurn(calls: ClientCalls): Promise<void> {
  const { random } = calls;
  const known = pickKey(calls);
  if (known.needsResolving) return resolve(calls, known);
  if (random.percent(25)) {
    await calls.read(drawRead(calls, known), pickNode(calls));
    return;
  }
  const put = drawWrite(calls, known, {
    causality: drawBlind(random),
    ...(random.percent(20) ? { requestId: drawRequestId(calls) } : {}),
  });
  const through = pickNode(calls);
  const first = await calls.write(put, through);
  const { causality } = put;
  const atAny = (): IntendedWrite => drawWrite(calls, known, { causality, level: 'any' });
  const reply = await orElseAtAny(calls, first, atAny, through);
  // Errors such as KEY_EXISTS include the current context, so no read is needed.
  const token = reply.kind === 'failed' ? reply.detail?.context : undefined;
  if (token === undefined || token.length === 0 || random.percent(50)) return;
  const context = calls.recorder.open(known.name, token);
  await calls.write(drawWrite(calls, known, { causality: withContext(context) }), pickNode(calls));
}

/** Writes with a request ID, and either retries until it succeeds or sends to two nodes at once. */
export async function retrierTurn(calls: ClientCalls): Promise<void> {
  const { random } = calls;
  const known = pickKey(calls);
  if (known.needsResolving) return resolve(calls, known);
  if (known.latest === undefined || random.percent(25)) {
    await calls.read(drawRead(calls, known), pickNode(calls));
    return;
  }
  const drawn = random.below(100);
  const wish = { requestId: drawRequestId(calls) };
  const causality = random.percent(75) ? withContext(known.latest) : drawBlind(random);
  const intended =
    drawn < 80
      ? drawWrite(calls, known, { ...wish, causality })
      : drawn < 92
        ? drawWrite(calls, known, { ...wish, causality, action: 'delete' })
        : drawWrite(calls, known, {
            ...wish,
            action: 'touch',
            causality: random.percent(70) ? withContext(known.latest) : { kind: 'found' },
            expiry: { kind: 'never' },
          });
  if (random.percent(30)) await writeTwice(calls, intended);
  else if (random.percent(35)) await replaceRetried(calls, intended);
  else await writePersistently(calls, intended);
}

/** Abandons a write early, retries it through another node, and then replaces it using the retry's context. */
async function replaceRetried(calls: ClientCalls, intended: IntendedWrite): Promise<void> {
  const { random } = calls;
  const { known } = intended;
  const first = pickNode(calls);
  const put = { ...intended, timeoutMs: random.between(1, 8) };
  // Don't wait, so that this attempt may still be in flight when it is superseded.
  const givenUp = calls.write(put, first);
  if (random.percent(50)) await calls.pause(put.timeoutMs);
  // Retry the same write with a longer timeout.
  const reply = await writePersistently(calls, { ...put, timeoutMs: 2_000 }, anotherNode(calls, first));
  if (reply.kind === 'done') {
    const action = random.percent(80) ? 'put' : 'delete';
    const next = drawWrite(calls, known, { action, causality: withContext(reply.context) });
    await calls.write(next, pickNode(calls));
  }
  await givenUp;
}

/** Deletes and recreates a key. */
export async function deleterTurn(calls: ClientCalls): Promise<void> {
  const { random } = calls;
  const known = pickKey(calls);
  if (known.needsResolving) return resolve(calls, known);
  const drawn = random.below(100);
  if (known.latest === undefined || drawn < 25) {
    await calls.read(drawRead(calls, known), pickNode(calls));
    return;
  }
  const requestId = random.percent(30) ? { requestId: drawRequestId(calls) } : {};
  const causality = random.percent(80) ? withContext(known.latest) : drawBlind(random);
  if (drawn < 60) {
    const put = drawWrite(calls, known, { causality, ...requestId });
    await writePersistently(calls, put);
    return;
  }
  const deletion = drawWrite(calls, known, { action: 'delete', causality, ...requestId });
  const reply = await writePersistently(calls, deletion);
  if (random.percent(35)) await calls.read(drawRead(calls, known), pickNode(calls));
  if (reply.kind === 'failed' || random.percent(50)) return;
  // The new value supersedes the deletion.
  const again = drawWrite(calls, known, { causality: { kind: 'context', context: reply.context } });
  await calls.write(again, pickNode(calls));
}

/** Writes with a TTL, changes the TTL, and reads around the expiry time. */
export async function expirerTurn(calls: ClientCalls): Promise<void> {
  const { random } = calls;
  const known = pickKey(calls);
  if (known.needsResolving) return resolve(calls, known);
  const drawn = random.below(100);
  if (known.latest === undefined || drawn < 30) {
    await calls.read(drawRead(calls, known), pickNode(calls));
    return;
  }
  const requestId = random.percent(30) ? { requestId: drawRequestId(calls) } : {};
  if (drawn < 65) {
    const expiry: IntendedExpiry | undefined = random.percent(85) ? drawTtl(calls) : undefined;
    const put = drawWrite(calls, known, {
      causality: withContext(known.latest),
      ...(expiry === undefined ? {} : { expiry }),
      ...requestId,
    });
    const reply = await writePersistently(calls, put);
    if (reply.kind === 'failed' || expiry?.kind !== 'ttl' || expiry.ms > 2_000 || random.percent(40)) return;
    await calls.pause(Math.max(1, expiry.ms + random.between(-30, 60)));
    await calls.read(drawRead(calls, known), pickNode(calls));
    return;
  }
  const touch = drawWrite(calls, known, {
    action: 'touch',
    causality: random.percent(75) ? withContext(known.latest) : { kind: 'found' },
    expiry: random.percent(20) ? { kind: 'never' } : drawTtl(calls),
    ...requestId,
  });
  await writePersistently(calls, touch);
}

function drawTtl({ random }: ClientCalls): IntendedExpiry {
  const ms = random.percent(50) ? random.between(20, 1_500) : random.between(1_500, 60_000);
  // Some TTLs outlast the run, so that the final checks cover their values.
  return { kind: 'ttl', ms: ms > 30_000 ? 60 * ms : ms };
}
