import { status } from '@grpc/grpc-js';
import { Metadata } from 'nice-grpc';
import { expect, onTestFinished, test } from 'vitest';
import { clientsOf, startClientPort } from '../../test/support/grpc/client-port.ts';
import { AccessControl } from '../access/access-control.ts';
import type { VerifiedToken } from '../core/access/identify-caller.ts';
import { systemEnv } from '../env/system-env.ts';

test.for(['own', 'node'] as const)(
  '%s: a limited number of calls wait for a JWT, and keep their requests',
  async (http2) => {
    const ignore = (): void => {};
    const verification = Promise.withResolvers<void>();
    let result: VerifiedToken | undefined;
    const identities = [{ name: 'alice', roles: ['admin'], certificates: [] }];
    const access = new AccessControl(
      {
        clock: systemEnv().clock,
        layout: {
          map: { clusterId: 'test', access: { mode: 'enforce', roles: [], identities, tokens: [] } },
          members: [],
        },
        observer: { rejected: ignore, operationStarted: ignore, bytesTransferred: ignore },
        jwt: {
          revision: 0,
          resultOf: () => result,
          verify: () => (result === undefined ? verification.promise : undefined),
        },
      },
      { trustLoopback: false },
    );
    const port = await startClientPort({ access, http2, streamsPerConnectionMax: 2_000, queueMsMax: 60_000 });
    const { channel, keyValue } = clientsOf(port.address);
    onTestFinished(async () => {
      channel.close();
      await port.stop();
    });
    const options = { metadata: Metadata({ authorization: 'Bearer a.b.c' }) };
    const key = { key: Buffer.from('k') };
    const oldest = keyValue.get({ key }, options);
    const put = keyValue.put({ key, value: { data: Buffer.alloc(200_000) } }, options);
    const others = Array.from({ length: 1_023 }, () =>
      keyValue.get({ key: { key: Buffer.from('other') } }, options),
    );
    await expect(oldest).rejects.toMatchObject({ code: status.RESOURCE_EXHAUSTED });
    result = { kind: 'valid', identity: 'alice', untilMicros: Number.POSITIVE_INFINITY };
    verification.resolve();
    await expect(Promise.all([put, ...others])).resolves.toHaveLength(1_024);
  },
);
