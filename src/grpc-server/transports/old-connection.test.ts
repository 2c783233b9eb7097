/** Tests long-lived streams on a connection that reaches `limits.connection_age_ms`. */

import { expect, test } from 'vitest';
import { withLateTimers } from '../../../test/support/fakes/late-timers.ts';
import { clientsOf, failureOf, startClientPort } from '../../../test/support/grpc/client-port.ts';
import { ageGraceMs } from './own-connections.ts';

const put = (id: number) => ({
  id,
  op: { $case: 'put', value: { key: { key: Buffer.from(`k${id}`) }, value: { data: Buffer.from('x') } } },
});

test.each(['own', 'node'] as const)(
  '%s HTTP/2: a pipeline and a watch on an old connection end with a status and lose no results',
  async (http2) => {
    const connectionAgeMs = 3_600_000;
    const { env, late } = withLateTimers();
    const port = await startClientPort({ http2, env, connectionAgeMs });
    const clients = clientsOf(port.address);
    const results: number[] = [];
    let goOn = (): void => {};
    async function* operations() {
      yield { operations: [put(1)] };
      await new Promise<void>((resolve) => {
        goOn = resolve;
      });
      yield { operations: [put(2)] };
      await new Promise(() => {});
    }
    const pipeline = failureOf(async (options) => {
      for await (const message of clients.keyValue.pipeline(operations() as never, options))
        results.push(...message.results.map(({ id }) => id));
    });
    let watched = 0;
    const watch = failureOf(async (options) => {
      for await (const _ of clients.topology.watchTopology({}, options)) watched++;
    });
    await expect.poll(() => results.length + watched).toBe(2);
    late.advance(connectionAgeMs);
    // The streams stay open at first.
    let finish = (): void => {};
    port.coordination.before = () =>
      new Promise<void>((resolve) => {
        finish = resolve;
      });
    goOn();
    await expect.poll(() => port.server.requestsInFlight).toBe(1);
    late.advance(ageGraceMs / 2);
    expect(await watch).toMatchObject({ code: 14, detail: { reason: 23 } });
    finish();
    expect(await pipeline).toMatchObject({ code: 14, detail: { reason: 23 } });
    expect(results).toEqual([1, 2]);
    clients.channel.close();
    await port.stop();
  },
);
