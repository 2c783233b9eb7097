import type { Timers } from '../../env/env.ts';
import { type Network, NetworkError } from '../../env/network.ts';

/** Returns the peer network of a node that has no peers. It opens no port, and every connection attempt fails. */
export function isolatedNetwork(timers: Pick<Timers, 'endOfTick'>): Network {
  return {
    listen: async ({ port }) => ({ port, close: async () => {} }),
    dial: ({ host, port }) => {
      let error: NetworkError | undefined = new NetworkError(
        'unreachable',
        `connection refused by ${host}:${port}`,
      );
      return {
        send: () => false,
        onFrame: () => {},
        onDrain: () => {},
        onClose: (listener) => timers.endOfTick(() => listener(error)),
        // A stream that its caller closes first has not failed.
        close: () => {
          error = undefined;
        },
      };
    },
  };
}
