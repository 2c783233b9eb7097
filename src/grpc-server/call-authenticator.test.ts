import { status } from '@grpc/grpc-js';
import { Metadata } from 'nice-grpc';
import { describe, expect, test, vi } from 'vitest';
import { failureOf } from '../../test/support/grpc/client-port.ts';
import { portForTest } from '../../test/support/grpc/connected-port.ts';
import { AccessControl } from '../access/access-control.ts';
import type { VerifiedToken } from '../access/core/identify-caller.ts';
import { systemEnv } from '../env/system-env.ts';
import type { Span } from '../observe/tracing/span.ts';

const authorization = 'Bearer a.b.c';
const key = { key: Buffer.from('k') };
const untilMicros = Number.POSITIVE_INFINITY;

describe.for(['own', 'node'] as const)('HTTP/2: %s', (http2) => {
  /** Starts a port on which every JWT waits until the test calls `verify`. */
  async function start() {
    const verification = Promise.withResolvers<void>();
    let result: VerifiedToken | undefined;
    const identities = [{ name: 'alice', roles: ['admin'], certificates: ['jwt:alice'] }];
    const observer = { rejected: vi.fn(), operationStarted() {}, bytesTransferred() {} };
    const access = new AccessControl(
      {
        clock: systemEnv().clock,
        layout: {
          map: { clusterId: 'test', access: { mode: 'enforce', roles: [], identities, tokens: [] } },
          members: [],
        },
        observer,
        jwt: {
          revision: 0,
          resultOf: () => result,
          verify: () => (result === undefined ? verification.promise : undefined),
        },
      },
      { trustLoopback: false },
    );
    const tracer = { request: vi.fn(), peerCall: vi.fn() };
    const { port, clients } = await portForTest({
      access,
      tracer,
      http2,
      streamsPerConnectionMax: 2_000,
    });
    const { keyValue } = clients;
    const verify = (token: VerifiedToken): void => {
      result = token;
      verification.resolve();
    };
    const failedPut = (headers: Record<string, string>, id = '', bytes = 1) =>
      failureOf((options) =>
        keyValue.put(
          { key, value: { data: Buffer.alloc(bytes) }, options: { requestId: Buffer.from(id) } },
          { ...options, metadata: Metadata(headers) },
        ),
      );
    return { port, keyValue, observer, tracer, verify, failedPut };
  }

  test('a limited number of calls wait for a JWT, and keep their requests', { tags: 'gate' }, async () => {
    const { keyValue, verify } = await start();
    const options = { metadata: Metadata({ authorization }) };
    const oldest = keyValue.get({ key }, options);
    const put = keyValue.put({ key, value: { data: Buffer.alloc(200_000) } }, options);
    const others = Array.from({ length: 1_023 }, () =>
      keyValue.get({ key: { key: Buffer.from('other') } }, options),
    );
    await expect(oldest).rejects.toMatchObject({ code: status.RESOURCE_EXHAUSTED });
    verify({ kind: 'valid', subject: 'alice', untilMicros });
    await expect(Promise.all([put, ...others])).resolves.toHaveLength(1_024);
  });

  test.for([
    { attempts: '0', id: '', bytes: 1, pushback: '-1', safeToRetry: true },
    { attempts: '0', id: 'id', bytes: 1, pushback: '50', safeToRetry: true },
    { attempts: '1', id: '', bytes: 1, pushback: '-1', safeToRetry: false },
    { attempts: '1', id: 'id', bytes: 60_000, pushback: '50', safeToRetry: true },
    // The node doesn't read a request of this size, but the library may still try another node.
    { attempts: '1', id: 'id', bytes: 200_000, pushback: '50', safeToRetry: false },
  ])(
    'without signing keys, the retry advice depends on the request ID: %o',
    async ({ attempts, id, bytes, pushback, safeToRetry }) => {
      const { port, observer, verify, failedPut } = await start();
      verify({ kind: 'keys-unavailable', untilMicros });
      const failure = await failedPut({ authorization, 'grpc-previous-rpc-attempts': attempts }, id, bytes);
      expect(failure).toMatchObject({ pushback, detail: { safeToRetry } });
      expect(port.observed).toHaveLength(1);
      expect(observer.rejected).not.toHaveBeenCalled();
    },
  );

  test('a rejected call is traced, counted and audited once', async () => {
    const { port, observer, tracer, failedPut } = await start();
    const span = {
      set: vi.fn(),
      end: vi.fn(),
      child: vi.fn().mockReturnValue({ end() {} }),
    } satisfies Partial<Span>;
    tracer.request.mockReturnValue(span);
    await failedPut({ traceparent: 'parent' });
    expect(tracer.request.mock.calls.map(([name, { traceparent }]) => [name, traceparent])).toEqual([
      ['kindred.v1.KeyValueService/Put', 'parent'],
    ]);
    expect(span.set.mock.lastCall).toMatchObject([{ 'rpc.response.status_code': 'UNAUTHENTICATED' }]);
    expect(span.end).toHaveBeenCalledOnce();
    expect(port.observed).toEqual(['Put rejected 16 0']);
    expect(observer.rejected).toHaveBeenCalledOnce();
  });

  test('a draining node sends an unknown caller to another node', async () => {
    const { port, observer, failedPut } = await start();
    await port.server.drain(0);
    expect(await failedPut({})).toMatchObject({ code: status.UNAVAILABLE, pushback: '-1' });
    expect(observer.rejected).not.toHaveBeenCalled();
  });
});
