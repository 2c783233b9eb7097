/** Makes the requests of clients and peers wait for `RecordPrefetcher` before they start, as if the network had delayed them. */

import type { Coordination } from '../coordinator/operation.ts';
import { OperationError } from '../core/failure.ts';
import { WrongLayoutError } from '../core/layout/wrong-layout.ts';
import { type AskOwner, AskOwner_Step, ReplicaError_Kind } from '../gen/kindred/peer/v1/peer.ts';
import type { KeyOperations } from '../linearizable/key-operation.ts';
import { type ReplyBody, replicaError } from '../peer-link/peer-calls.ts';
import type {
  CallContext,
  PeerCallHandler,
  PeerCallHandlers,
  ServedLayout,
} from '../peer-link/served-calls.ts';
import type { RecordPrefetcher } from '../replica/record-prefetcher.ts';
import type { JournalStore } from '../storage/stores/journal-store.ts';

type Prefetcher = Pick<RecordPrefetcher, 'wait' | 'waitForAll' | 'hasDigest'>;
type Wait = ReturnType<Prefetcher['wait']>;
type WaitForCall = (call: AskOwner, context: CallContext) => Wait;

interface KeyedOperation {
  readonly recordKey: Uint8Array;
  readonly deadlineMs: number;
}

export function prefetchingCoordination(prefetcher: Prefetcher, coordination: Coordination): Coordination {
  const read: Coordination['read'] = (operation) => coordination.read(operation);
  const write: Coordination['write'] = (operation) => coordination.write(operation);
  return {
    read: (operation) => afterPrefetch(prefetcher, operation, 'not-a-write', read),
    write: (operation) => afterPrefetch(prefetcher, operation, 'not-applied', write),
    inspect: (...call) => coordination.inspect(...call),
    findWrite: (...call) => coordination.findWrite(...call),
  };
}

export function prefetchingKeyOperations(
  prefetcher: Prefetcher,
  execute: KeyOperations['execute'],
): KeyOperations {
  return {
    execute(operation) {
      const outcome = operation.request.change === undefined ? 'not-a-write' : 'not-applied';
      return afterPrefetch(prefetcher, operation, outcome, execute);
    },
  };
}

export function prefetchingCalls(
  prefetcher: Prefetcher,
  layout: Pick<ServedLayout, 'serving'>,
  journal: Pick<JournalStore, 'get'>,
  handlers: PeerCallHandlers,
): PeerCallHandlers {
  const waitForKey = ({ key }: { readonly key: Uint8Array }, context: CallContext): Wait =>
    key.length === 0 ? undefined : prefetcher.wait(key, context.deadlineMs, context.isBackground);
  const waitForKeys = (call: AskOwner, context: CallContext): Wait =>
    call.otherKeys.length + call.steps.length + call.entries.length === 0
      ? waitForKey(call, context)
      : prefetcher.waitForAll(keysOf(call, journal), context.deadlineMs);
  const delayed =
    <Call extends { readonly key: Uint8Array }, Response>(
      handler: PeerCallHandler<Call, Response>,
      waitFor: (call: Call, context: CallContext) => Wait = waitForKey,
    ): PeerCallHandler<Call, Response | ReplyBody> =>
    (call, context) => {
      const wait = waitFor(call, context);
      if (wait === undefined) return handler(call, context);
      return wait.then(async (result) => {
        if (result === 'expired')
          return replicaError(ReplicaError_Kind.KIND_EXPIRED, 'the disk did not return the record in time');
        if (context.mapVersion !== layout.serving)
          throw new WrongLayoutError('the cluster map changed while the record was being read');
        return await handler(call, context);
      });
    };
  const { read, merge, find, claim, askOwner, relay } = handlers;
  const delayedRead = delayed(read);
  return {
    ...handlers,
    read: (call, context) =>
      call.digestOnly && context.isBackground !== true && prefetcher.hasDigest(call.key)
        ? read(call, context)
        : delayedRead(call, context),
    merge: delayed(merge),
    find: delayed(find),
    ...(claim && { claim: delayed(claim) }),
    ...(askOwner && { askOwner: delayed(askOwner, behindBatches(waitForKeys)) }),
    ...(relay && { relay: delayed(relay) }),
  };
}

/** A batch waits for all of its keys, so the leader's later writes must wait for the batch. They could otherwise overtake it. */
function behindBatches(waitFor: WaitForCall): WaitForCall {
  const lastWaits = new Map<string, Wait>();
  return (call, context) => {
    const [own, earlier] = [waitFor(call, context), lastWaits.get(context.node)];
    if (
      call.step === AskOwner_Step.STEP_SHOW ||
      (earlier === undefined && call.steps.length + call.entries.length === 0)
    )
      return own;
    const wait = earlier?.then(() => own ?? 'ready') ?? own;
    if (wait !== undefined) lastWaits.set(context.node, wait);
    void wait?.then(() => lastWaits.get(context.node) === wait && lastWaits.delete(context.node));
    return wait;
  };
}

function keysOf(call: AskOwner, journal: Pick<JournalStore, 'get'>): readonly Uint8Array[] {
  const keys = [...call.otherKeys];
  for (const { key, entries } of [call, ...call.steps]) {
    if (key.length > 0) keys.push(key);
    for (const id of entries) {
      const entry = journal.get(id);
      if (entry?.isApplied === false) for (const { recordKey } of entry.writes) keys.push(recordKey);
    }
  }
  return keys;
}

function afterPrefetch<Operation extends KeyedOperation, Result>(
  prefetcher: Prefetcher,
  operation: Operation,
  outcome: 'not-a-write' | 'not-applied',
  run: (operation: Operation) => Promise<Result>,
): Promise<Result> {
  const wait = prefetcher.wait(operation.recordKey, operation.deadlineMs);
  if (wait === undefined) return run(operation);
  return wait.then((result) => {
    if (result === 'expired') throw new OperationError({ kind: 'expired', outcome });
    return run(operation);
  });
}
