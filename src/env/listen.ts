import type { LookupAddress } from 'node:dns';
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { type AddressInfo, createServer, isIP, type Server, type ServerOpts } from 'node:net';
import type { ListenAddress } from './network.ts';

/** The errors for an address that this machine doesn't have, as when IPv6 is disabled or the address lacks its scope. */
const unavailableCodes: readonly unknown[] = ['EADDRNOTAVAIL', 'EAFNOSUPPORT', 'EINVAL'];

/**
 * Returns the first address of each family that a name has. The others are left out, because some resolvers map a machine's own name to
 * all its interfaces, including the public ones.
 */
export async function addressesOf(
  host: string,
  resolve = (): Promise<LookupAddress[]> => lookup(host, { all: true }),
): Promise<readonly [string, ...string[]]> {
  const all = await resolve();
  const firsts = all.filter(({ family }, index) => all.findIndex((each) => each.family === family) === index);
  return firsts.map(({ address }) => address) as [string, ...string[]];
}

/**
 * Makes a server accept connections until it is closed, on each of the host's addresses that this machine has. Resolves with the bound
 * port, or rejects with the system error.
 */
export async function listen(server: Server, { host, port, aliases = [] }: ListenAddress): Promise<number> {
  const addresses = new Set([...(isIP(host) === 0 ? await addressesOf(host) : [host]), ...aliases]);
  let bound: number | undefined;
  let unavailable: unknown;
  for (const address of addresses) {
    try {
      if (bound === undefined) bound = await bind(server, address, port);
      else await addAddress(server, address, bound);
    } catch (error) {
      if (!unavailableCodes.includes((error as NodeJS.ErrnoException).code)) {
        if (bound !== undefined) server.close();
        throw error;
      }
      unavailable ??= error;
    }
  }
  if (bound === undefined) throw unavailable;
  return bound;
}

async function bind(server: Server, host: string, port: number): Promise<number> {
  await once(server.listen(port, host), 'listening');
  // Ignore accept errors, such as running out of memory or file descriptors. The next accept may succeed.
  server.on('error', () => {});
  return (server.address() as AddressInfo).port;
}

/** A server binds only one address, so a second server passes its connections to the first. */
async function addAddress(server: Server, host: string, port: number): Promise<void> {
  const { allowHalfOpen, pauseOnConnect, noDelay } = server as ServerOpts;
  const second = createServer({ allowHalfOpen, pauseOnConnect, noDelay }, (socket) =>
    server.emit('connection', socket),
  );
  await bind(second, host, port);
  const closeFirst = server.close.bind(server);
  server.close = (done) => {
    const closed = new Promise((resolve) => second.close(resolve));
    return closeFirst((error) => void closed.then(() => done?.(error)));
  };
}
