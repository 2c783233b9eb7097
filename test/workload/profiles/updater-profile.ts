/**
 * Updates CRDTs. Each addition increments three counters and adds a unique set member in one call, so the members determine the
 * expected counts. The client retries calls that get no response, and occasionally removes one counter. `updates-count` checks the
 * results.
 */

import type { Change, UpdateRequest } from '../../../src/gen/kindred/v1/kv.ts';
import { WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { levelMessage } from '../../../src/key-value/request-options.ts';
import type { ClientCalls } from '../client-calls.ts';
import type { ClientTransport } from '../client-transport.ts';
import { keyOf } from '../intended-operation.ts';
import type { KnownKey } from '../known-key.ts';
import { anotherNode, drawRequestId, drawTimeoutMs, pickKey, pickNode } from '../operation-draw.ts';

const removalPercent = 10;
/** The share of removals that use the previous addition's context, which their node may not have seen yet. */
const contextPercent = 50;
const attemptsMax = 4;

/** A key that gets deleted and expires. Only the generic record checks apply to it. */
export const expiringKey = 'fleeting';

export async function updaterTurn(calls: ClientCalls): Promise<void> {
  const { random } = calls;
  const known = pickKey(calls);
  const through = pickNode(calls);
  if (known.name.key === expiringKey) {
    await fleetingTurn(calls, known);
    return;
  }
  const isRemoval = random.percent(removalPercent);
  if (isRemoval && random.percent(contextPercent)) {
    const context = await update(calls, known, through, calls.nextValue(), undefined);
    if (context !== undefined) await update(calls, known, anotherNode(calls, through), undefined, context);
    return;
  }
  await update(calls, known, through, isRemoval ? undefined : calls.nextValue(), undefined);
}

/** Adds the member or removes the counter. Returns the response's context, if any. */
async function update(
  calls: ClientCalls,
  known: KnownKey,
  first: ClientTransport,
  member: string | undefined,
  context: Uint8Array | undefined,
): Promise<Uint8Array | undefined> {
  const { random, recorder } = calls;
  const level = calls.levelFor('quorum');
  const strength =
    level === 'quorum' ? undefined : ({ $case: 'consistency', value: levelMessage(level) } as const);
  const request: UpdateRequest = {
    key: keyOf(known),
    changes: member === undefined ? [removal] : addition(member),
    context: context ?? new Uint8Array(0),
    ttl: undefined,
    options: { strength, handoff: 0, durability: 0, requestId: drawRequestId(calls) },
  };
  const log = recorder.beginUpdate(known.name, member, context !== undefined);
  let through = first;
  for (let attempt = 1; attempt <= attemptsMax && calls.remaining > 0; attempt++) {
    log.attempts++;
    if (through.region !== undefined) log.request = { level, region: through.region };
    const result = await calls.update(request, through, drawTimeoutMs(random));
    log.first ??= log.request && { ...log.request, returnedMs: recorder.nowMs };
    if (result.kind === 'answered') {
      recorder.endUpdate(log, 'done');
      return result.response.context;
    }
    const isCertain = result.detail?.writeOutcome === WriteOutcome.WRITE_OUTCOME_NOT_APPLIED;
    // After a retry, an earlier attempt may have been applied.
    if (isCertain && attempt === 1) {
      recorder.endUpdate(log, 'not-applied');
      return undefined;
    }
    if (isCertain) log.attempts--;
    request.options = { ...(request.options as NonNullable<UpdateRequest['options']>), retry: true };
    through = anotherNode(calls, through);
    await calls.pause(random.between(1, 300));
  }
  recorder.endUpdate(log, 'unknown');
  return undefined;
}

async function fleetingTurn(calls: ClientCalls, known: KnownKey): Promise<void> {
  const { random } = calls;
  const key = keyOf(known);
  const through = pickNode(calls);
  const options = { timeoutMs: drawTimeoutMs(random) };
  const lifetime = { seconds: random.between(1, 4), nanos: 0 };
  const kind = random.below(100);
  const context = random.percent(50) ? undefined : known.latest?.token;
  if (kind < 60) {
    const ttl = random.percent(30) ? lifetime : undefined;
    const changes = addition(calls.nextValue());
    const request = { key, changes, context: new Uint8Array(0), ttl, options: undefined };
    const result = await calls.update(request, through, options.timeoutMs);
    if (result.kind === 'answered')
      known.learnWrite(calls.recorder.open(known.name, result.response.context));
  } else if (kind < 85) {
    const causality = context === undefined ? undefined : ({ $case: 'context', value: context } as const);
    await through.delete({ key, causality, options: undefined }, options);
  } else {
    const expiry = { $case: 'ttl', value: lifetime } as const;
    await through.touch({ key, expiry, context: new Uint8Array(0), options: undefined }, options);
  }
}

const removal: Change = { path: ['removed'], change: { $case: 'remove', value: true } };

function addition(member: string): Change[] {
  return [
    { path: ['count'], change: { $case: 'count', value: '1' } },
    { path: ['inner', 'up'], change: { $case: 'countUp', value: '1' } },
    { path: ['removed'], change: { $case: 'count', value: '1' } },
    { path: ['members'], change: { $case: 'set', value: { add: [Buffer.from(member)], remove: [] } } },
  ];
}
