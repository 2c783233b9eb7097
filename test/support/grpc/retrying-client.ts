/** A client for tests that need their operations to succeed, even if a busy machine causes a timeout or a leader change. */

import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Channel, ClientError, type ClientMiddleware, createClientFactory, Status } from 'nice-grpc';
import { type KeyValueServiceClient, KeyValueServiceDefinition } from '../../../src/gen/kindred/v1/kv.ts';

const transientCodes = [
  Status.ABORTED,
  Status.DEADLINE_EXCEEDED,
  Status.RESOURCE_EXHAUSTED,
  Status.UNAVAILABLE,
];
const retryForMs = 60_000;
const retryPauseMs = 50;

/** Retries gets, puts, deletes, updates and transactions after transient errors. A write gets a request ID, so that it is applied only once. */
export function retryingClient({ channel }: { readonly channel: Channel }): KeyValueServiceClient {
  return createClientFactory().use(retry).create(KeyValueServiceDefinition, channel);
}

const retry: ClientMiddleware = async function* (call, callOptions) {
  const isWrite = /\/(Put|Delete|Update|Transact)$/.test(call.method.path);
  if (!isWrite && !/\/(Transact)?Get$/.test(call.method.path))
    return yield* call.next(call.request, callOptions);
  const requestId = randomBytes(16);
  const giveUpMs = performance.now() + retryForMs;
  for (let isRetry = false; ; isRetry = true) {
    const { options } = call.request as { readonly options?: object };
    const write = { ...call.request, options: { requestId, retry: isRetry, ...options } };
    try {
      return yield* call.next(isWrite ? write : call.request, callOptions);
    } catch (error) {
      const isTransient = error instanceof ClientError && transientCodes.includes(error.code);
      if (!isTransient || performance.now() > giveUpMs) throw error;
    }
    await sleep(retryPauseMs);
  }
};
