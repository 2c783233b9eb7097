import { beforeEach, expect, test } from 'vitest';
import type { Clients } from '../../test/support/grpc/client-port.ts';
import { portForTest } from '../../test/support/grpc/connected-port.ts';
import { dataOf, key, text } from '../../test/support/services/key-value.ts';

let clients: Clients;

beforeEach(async () => {
  ({ clients } = await portForTest());
});

test('a delete that is concurrent with a put is returned as a sibling', async () => {
  const { keyValue } = clients;
  const first = await keyValue.put({ key, value: text('first') });
  const causality = { $case: 'context', value: first.context } as const;
  await keyValue.put({ key, value: text('kept'), causality });
  await keyValue.delete({ key, causality });
  const got = await keyValue.get({ key });
  expect(got.state).toBe(2);
  expect(dataOf(got.versions).sort()).toEqual(['deleted', 'kept']);
});
