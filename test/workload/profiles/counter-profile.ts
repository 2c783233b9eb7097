/**
 * Adds to linearizable counters with running totals. The client retries through other nodes and occasionally resends an old
 * message. On one key it uses plain additions without retries. `running-totals` checks the results.
 */

import type { Change, RunningTotal, UpdateRequest, UpdateResponse } from '../../../src/gen/kindred/v1/kv.ts';
import { WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import type { TotalCall } from '../../checkers/running-totals.ts';
import type { ClientCalls } from '../client-calls.ts';
import type { CallResult, ClientTransport } from '../client-transport.ts';
import { keyOf } from '../intended-operation.ts';
import type { KnownKey } from '../known-key.ts';
import { anotherNode, drawRequestId, drawTimeoutMs, pickKey, pickNode } from '../operation-draw.ts';
import { plainKey } from '../workload-buckets.ts';

const attemptsMax = 4;
const lateMessagePercent = 25;

/** A client's view of its row in a counter. */
interface Row {
  readonly writerId: Uint8Array;
  /** The acknowledged total. */
  total: number;
  readonly sent: RunningTotal[];
}

const rows = new WeakMap<KnownKey, Row>();

export async function counterTurn(calls: ClientCalls): Promise<void> {
  const { random } = calls;
  const known = pickKey(calls);
  if (known.name.key === plainKey) {
    await addOnce(calls, known);
    return;
  }
  const row = rows.get(known);
  if (row === undefined) await beginRow(calls, known);
  else if (row.sent.length > 0 && random.percent(lateMessagePercent))
    await send(calls, known, random.pick(row.sent), { through: pickNode(calls), isRetry: true });
  else await add(calls, known, row, random.between(-3, 9));
}

async function addOnce(calls: ClientCalls, known: KnownKey): Promise<void> {
  const call: TotalCall = { ...known.name, writer: calls.nextValue(), total: 1, outcome: 'unknown' };
  calls.recorder.totals.push(call);
  const change = { $case: 'count', value: '1' } as const;
  const result = await update(calls, known, change, { through: pickNode(calls), isRetry: false });
  if (result.kind === 'answered') call.outcome = 'counted';
  else if (result.detail?.writeOutcome === WriteOutcome.WRITE_OUTCOME_NOT_APPLIED)
    call.outcome = 'not-applied';
}

async function beginRow(calls: ClientCalls, known: KnownKey): Promise<void> {
  const first = { writerId: new Uint8Array(0), sequence: 0, total: '0' };
  const result = await send(calls, known, first, { through: pickNode(calls), isRetry: false });
  if (result.kind === 'failed') return;
  const { writerId } = result.response;
  if (writerId === undefined) throw new Error('the server did not assign a writer_id');
  rows.set(known, { writerId, total: 0, sent: [] });
}

async function add(calls: ClientCalls, known: KnownKey, row: Row, amount: number): Promise<void> {
  const { writerId, sent } = row;
  const total = row.total + amount;
  const message = { writerId, sequence: sent.length + 1, total: String(total) };
  sent.push(message);
  const writer = Buffer.from(writerId).toString('hex');
  const call: TotalCall = { ...known.name, writer, total, outcome: 'unknown' };
  calls.recorder.totals.push(call);
  let through = pickNode(calls);
  for (let attempt = 1; attempt <= attemptsMax && calls.remaining > 0; attempt++) {
    const result = await send(calls, known, message, { through, isRetry: attempt > 1 });
    if (result.kind === 'answered') {
      call.outcome = 'counted';
      row.total = total;
      return;
    }
    const isCertain = result.detail?.writeOutcome === WriteOutcome.WRITE_OUTCOME_NOT_APPLIED;
    if (isCertain && attempt === 1) {
      call.outcome = 'not-applied';
      return;
    }
    through = anotherNode(calls, through);
    await calls.pause(calls.random.between(1, 300));
  }
}

interface How {
  readonly through: ClientTransport;
  readonly isRetry: boolean;
}

function send(
  calls: ClientCalls,
  known: KnownKey,
  value: RunningTotal,
  how: How,
): Promise<CallResult<UpdateResponse>> {
  return update(calls, known, { $case: 'runningTotal', value }, how);
}

function update(
  calls: ClientCalls,
  known: KnownKey,
  change: NonNullable<Change['change']>,
  { through, isRetry: retry }: How,
): Promise<CallResult<UpdateResponse>> {
  const request: UpdateRequest = {
    key: keyOf(known),
    changes: [{ path: [], change }],
    context: new Uint8Array(0),
    ttl: undefined,
    options: { strength: undefined, handoff: 0, durability: 0, requestId: drawRequestId(calls), retry },
  };
  return calls.update(request, through, drawTimeoutMs(calls.random));
}
