import { Metadata } from 'nice-grpc';
import { expect, test } from 'vitest';
import { portForTest } from '../../test/support/grpc/connected-port.ts';
import { newParent } from '../../test/support/tracing/received-spans.ts';
import { AccessControl } from '../access/access-control.ts';
import { systemEnv } from '../env/system-env.ts';

test.each(['own', 'node'] as const)('%s HTTP/2: checks a token once, even if headers vary', async (http2) => {
  const ignore = (): void => {};
  const control = new AccessControl(
    {
      clock: systemEnv().clock,
      layout: { map: { clusterId: 'test' }, members: [] },
      observer: { rejected: ignore, operationStarted: ignore, bytesTransferred: ignore },
    },
    { trustLoopback: false },
  );
  const identified: unknown[] = [];
  const { clients } = await portForTest({
    http2,
    access: {
      verify: () => undefined,
      rightsOf(shown) {
        identified.push(shown.authorization);
        return control.rightsOf(shown);
      },
    },
  });
  const { keyValue } = clients;
  for (const authorization of ['Bearer a', 'Bearer a', 'Bearer a', 'Bearer b', 'Bearer b']) {
    const metadata = Metadata({ authorization, traceparent: newParent().traceparent });
    await keyValue.get({ key: { key: Buffer.from('k') } }, { metadata });
  }
  // The first entry is the check of the new connection.
  expect(identified).toEqual([undefined, 'Bearer a', 'Bearer b']);
});
