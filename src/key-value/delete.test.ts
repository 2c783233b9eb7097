import { afterEach, beforeEach, expect, test } from 'vitest';
import {
  type ClientPort,
  type Clients,
  clientsOf,
  startClientPort,
} from '../../test/support/grpc/client-port.ts';
import { dataOf, key, text } from '../../test/support/services/key-value.ts';

let port: ClientPort;
let clients: Clients;

beforeEach(async () => {
  port = await startClientPort();
  clients = clientsOf(port.address);
});

afterEach(async () => {
  clients.channel.close();
  await port.stop();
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
