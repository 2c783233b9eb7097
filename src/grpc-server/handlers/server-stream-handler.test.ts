import { type StatusObject, status } from '@grpc/grpc-js';
import { expect, test, vi } from 'vitest';
import { partial } from '../../../test/support/fakes/partial.ts';
import { keyTarget } from '../../core/permission.ts';
import { Key } from '../../gen/kindred/v1/types.ts';
import type { CallerRights } from '../core/caller-rights.ts';
import type { IncomingStreamCall } from '../incoming-call.ts';
import type { Method } from '../method.ts';
import type { HandlerParts } from './handler-parts.ts';
import { ServerStreamHandler } from './server-stream-handler.ts';

/** Starts a watch of a key, whose handler returns at once and keeps the call open. */
async function keptOpen() {
  const seen = { messages: 0, ended: [] as status[], closed: 0 };
  const rights = { isCounted: false, rejection: vi.fn<CallerRights['rejection']>() };
  const closeWatch = vi.fn();
  const parts = partial<HandlerParts>({
    clock: partial({ monotonicMs: () => 0 }),
    access: partial({ rightsOf: () => partial<CallerRights>(rights) }),
    admission: partial({ discard: () => undefined }),
    rules: partial({ rejection: () => undefined, openWatch: () => undefined, giveUpMs: () => 0, closeWatch }),
    failures: partial({
      reject: () => partial<StatusObject>({ code: status.PERMISSION_DENIED }),
      failed: () => partial<StatusObject>({ code: status.NOT_FOUND }),
    }),
  });
  const method = partial<Method>({
    watches: true,
    selfLimited: true,
    permission: { verb: 'read', on: keyTarget },
    requestType: Key,
    responseType: Key,
  });
  const onceOver = vi.fn<IncomingStreamCall['onceOver']>();
  const incoming = partial<IncomingStreamCall>({
    request: Buffer.from(Key.encode(Key.create({ bucket: 'shop' })).finish()),
    connection: {},
    shown: { authorization: undefined },
    stream: partial({}),
    isRetry: () => false,
    onceOver,
    write: (_, written) => {
      seen.messages++;
      written();
    },
    end: () => void seen.ended.push(status.OK),
    fail: ({ code }) => void seen.ended.push(code),
  });
  const stream = { close: () => void seen.closed++ };
  const call = new ServerStreamHandler<Key, Key>(
    parts,
    method,
    async (_, own) => own.keepOpen(stream),
    incoming,
  );
  call.begin();
  await new Promise(setImmediate);
  return { call, seen, rights, closeWatch, leave: () => onceOver.mock.calls[0]?.[0]() };
}

test('a call that is kept open outlasts its handler, and closes once when the client leaves', async () => {
  const { call, seen, closeWatch, leave } = await keptOpen();
  await call.send(Key.create());
  expect(seen).toEqual({ messages: 1, ended: [], closed: 0 });
  leave();
  call.abort(new Error('too late'));
  expect(seen).toEqual({ messages: 1, ended: [], closed: 1 });
  expect([call.cancelled, closeWatch.mock.calls.length]).toEqual([true, 1]);
});

test('a call that is kept open fails with the status of its error', async () => {
  const { call, seen, leave } = await keptOpen();
  call.abort(new Error('the bucket was deleted'));
  leave();
  expect(seen).toEqual({ messages: 0, ended: [status.NOT_FOUND], closed: 1 });
});

test('a watch ends before its next message if a new policy denies it', async () => {
  const { call, seen, rights } = await keptOpen();
  rights.isCounted = true;
  rights.rejection.mockClear().mockReturnValue({ kind: 'unauthenticated', problem: 'revoked' });
  await call.send(Key.create());
  expect(rights.rejection.mock.calls[0]?.[1]).toMatchObject({ bucket: 'shop' });
  expect(seen).toEqual({ messages: 0, ended: [status.PERMISSION_DENIED], closed: 1 });
});
