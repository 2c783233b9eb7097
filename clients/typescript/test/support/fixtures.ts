/** Fake nodes and clients that are closed when their test ends. */

import { afterEach, vi } from 'vitest';
import { Client, type ClientOptions, KindredError } from '../../src/index.ts';
import { type Behavior, FakeNode } from './fake-node.ts';
import { ResettingNode } from './resetting-node.ts';

const open: (Disposable | AsyncDisposable)[] = [];

afterEach(async () => {
  for (const one of open.splice(0).reverse()) {
    if (Symbol.asyncDispose in one) await one[Symbol.asyncDispose]();
    else one[Symbol.dispose]();
  }
});

export async function node(behavior: Behavior): Promise<FakeNode> {
  const started = await FakeNode.start(behavior);
  open.push(started);
  return started;
}

/** Starts a node that resets every stream, after sending `message` if there is one. */
export async function resettingNode(message?: Uint8Array): Promise<ResettingNode> {
  const started = await ResettingNode.start(message);
  open.push(started);
  return started;
}

export function clientOf(
  nodes: readonly (Pick<FakeNode, 'address'> | string)[],
  options: ClientOptions = {},
): Client {
  const client = new Client(
    nodes.map((one) => (typeof one === 'string' ? one : one.address)),
    options,
  );
  open.push(client);
  return client;
}

/** Returns a timeout that is too long to elapse during a test, and a function that fires its timer. */
export function manualTimeout(): { readonly timeoutMs: number; expire(): void } {
  const timeoutMs = 543_000;
  const setTimer = vi.spyOn(globalThis, 'setTimeout');
  open.push(setTimer);
  const expire = (): void => {
    const timer = setTimer.mock.calls.find(([, delayMs]) => delayMs === timeoutMs);
    if (timer === undefined) throw new Error('no timer was set for the timeout');
    timer[0]();
  };
  return { timeoutMs, expire };
}

/** An address with no listener. */
export const unreachable = '127.0.0.1:1';

/** Returns the error that an operation fails with. */
export async function failureOf(result: Promise<unknown>): Promise<KindredError> {
  const error = await result.then(
    () => new Error('expected the operation to fail'),
    (thrown: unknown) => thrown,
  );
  if (!(error instanceof KindredError)) throw error;
  return error;
}
