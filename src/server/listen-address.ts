/**
 * Finds the addresses on which a node with a host name listens. Debian and Ubuntu map a machine's own name to 127.0.1.1, where no
 * other machine can reach it. If its peers are on other machines, such a node also listens on the address that faces them. It never
 * chooses a wildcard, which could expose it on a public interface.
 *
 * The node waits for a name that it can't resolve, whatever the error. Some resolvers report an outage as a name that doesn't exist.
 */

import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { isIP, isIPv6 } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Config, ownMember } from '../config/config.ts';
import { isLoopback } from '../config/host.ts';
import { addressesOf } from '../env/listen.ts';

/** The first two functions reject with the system error. */
export interface HostNetwork {
  /** Returns one address of each family that the host has, in the resolver's order. */
  addressesOf(host: string): Promise<readonly [string, ...string[]]>;
  /** Returns the local address that the routing table chooses for a destination. */
  sourceFor(address: string): Promise<string>;
  pause(): Promise<void>;
}

type Log = (level: 'info' | 'warn', message: string) => void;

/** A node that waits repeats its warning after this many attempts. */
const attemptsPerWarning = 30;

const systemNetwork: HostNetwork = {
  addressesOf,
  async sourceFor(address) {
    // Connecting a UDP socket sends no packet, so the port doesn't matter.
    const socket = createSocket(isIPv6(address) ? 'udp6' : 'udp4');
    try {
      socket.connect(1, address);
      await once(socket, 'connect');
      return socket.address().address;
    } finally {
      socket.close();
    }
  },
  pause: () => sleep(1_000),
};

/** Replaces the member's name in `listen` with addresses, so that the ports need no lookups of their own. */
export async function withListenAddresses(
  config: Config,
  log: Log,
  network: HostNetwork = systemNetwork,
): Promise<Config> {
  const name = config.listen.host;
  if (name !== ownMember(config).host || isIP(name) !== 0 || /\b(localhost|loopback)\d?\b/i.test(name))
    return config;
  const [own, ...aliases] = await ownAddresses(name, log, network);
  const atOwn = { ...config, listen: { ...config.listen, host: own, aliases } };
  if (!isLoopback(own)) return atOwn;

  const fact = `${name} resolves to the loopback address ${own} on this machine`;
  let obstacle = 'it knows no peer on another machine';
  for (let attempt = 0; ; attempt++) {
    let isTemporary = false;
    for (const peer of directPeers(config)) {
      let address: string | undefined;
      try {
        [address] = await network.addressesOf(peer);
        const host = isLoopback(address) ? address : await network.sourceFor(address);
        if (host === address || isLoopback(host)) continue;
        log('info', `${fact}, so the node also listens on ${host}, from which it reaches ${peer}`);
        return { ...config, listen: { ...config.listen, host, aliases: [own, ...aliases] } };
      } catch (error) {
        isTemporary ||= address === undefined || (error as NodeJS.ErrnoException).code === 'ENETUNREACH';
        obstacle = `it found no route to its peers (${(error as Error).message})`;
      }
    }
    if (!isTemporary) break;
    if (attempt % attemptsPerWarning === 0)
      log(
        'warn',
        `${fact}, and the node waits, because ${obstacle}. Check the names of its peers. To start now, set listen.host (--listen)`,
      );
    await network.pause();
  }
  log(
    'warn',
    `${fact}, and the node listens only there, because ${obstacle}. To let other machines connect, set listen.host (--listen) to this machine's address`,
  );
  return atOwn;
}

/** Waits for DNS, which may start later than the node, as after a power failure. */
async function ownAddresses(
  name: string,
  log: Log,
  network: HostNetwork,
): ReturnType<HostNetwork['addressesOf']> {
  for (let attempt = 0; ; attempt++) {
    try {
      return await network.addressesOf(name);
    } catch (error) {
      if (attempt % attemptsPerWarning === 0)
        log(
          'warn',
          `waiting for DNS to resolve ${name} (${(error as NodeJS.ErrnoException).code}). Check the spelling of this node's host, its DNS record and the DNS servers. ` +
            "To start without DNS, set listen.host (--listen) to this machine's address",
        );
    }
    await network.pause();
  }
}

/** Leaves out the peers behind a proxy, which may well forward to a loopback address. */
function directPeers({ join, members, peers }: Config): ReadonlySet<string> {
  const hosts = [...join, ...members].map(({ host }) => host);
  return new Set(hosts.filter((host) => !peers.routes.some((route) => route.host === host)));
}
