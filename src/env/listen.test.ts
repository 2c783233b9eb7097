import { once } from 'node:events';
import { connect, createServer, isIP, type Server } from 'node:net';
import { networkInterfaces } from 'node:os';
import { expect, onTestFinished, test } from 'vitest';
import { addressesOf, listen } from './listen.ts';

const hasIpv6 = Object.values(networkInterfaces()).some((all) =>
  all?.some(({ address }) => address === '::1'),
);

function newServer(): Server {
  const server = createServer((socket) => socket.end());
  onTestFinished(() => void server.close());
  return server;
}

function isServed(host: string, port: number): Promise<boolean> {
  return once(connect(port, host).resume(), 'end').then(
    () => true,
    () => false,
  );
}

test('a name stands for the first address of each family', async () => {
  const records = ['fd00::1', 'fd00::2', '10.0.0.1', '10.0.0.2'].map((address) => ({
    address,
    family: isIP(address),
  }));
  expect(await addressesOf('db1', async () => records)).toEqual(['fd00::1', '10.0.0.1']);
});

test('every address is served until the server closes', async () => {
  const server = newServer();
  const port = await listen(server, { host: '127.0.0.1', aliases: ['::1'], port: 0 });
  const served = (): Promise<boolean[]> =>
    Promise.all(['127.0.0.1', '::1'].map((host) => isServed(host, port)));
  expect(await served()).toEqual([true, hasIpv6]);
  await new Promise((resolve) => server.close(resolve));
  expect(await served()).toEqual([false, false]);
});

test('an address that the machine lacks is skipped, unless it lacks all of them', async () => {
  expect(
    await isServed(
      '127.0.0.1',
      await listen(newServer(), { host: '2001:db8::1', aliases: ['127.0.0.1'], port: 0 }),
    ),
  ).toBe(true);
  await expect(listen(newServer(), { host: '2001:db8::1', aliases: ['192.0.2.1'], port: 0 })).rejects.toThrow(
    /EADDRNOTAVAIL|EAFNOSUPPORT/,
  );
});
