import { expect, test } from 'vitest';
import type { FrameStream, NetworkError } from '../../env/network.ts';
import { systemEnv } from '../../env/system-env.ts';
import { isolatedNetwork } from './isolated-network.ts';

const network = isolatedNetwork(systemEnv().timers);
const address = { host: '127.0.0.1', port: 7500 };

function closed(stream: FrameStream): Promise<NetworkError | undefined> {
  return new Promise((resolve) => stream.onClose(resolve));
}

test('every address is unreachable', async () => {
  expect(await closed(network.dial(address, 'joining'))).toMatchObject({
    code: 'unreachable',
    message: 'connection refused by 127.0.0.1:7500',
  });
});

test('a stream that its caller closes reports no error', async () => {
  const stream = network.dial(address, 'control');
  const closing = closed(stream);
  stream.close();
  expect(await closing).toBeUndefined();
});
