/** Proxy-based faults on individual peer links: delays, resets, stalls and bit flips. */

import type { FaultKind, FaultWorld } from './fault-kinds.ts';
import { allLinks } from './network.ts';
import { type LinkFault, ProxyNetwork } from './proxy-network.ts';

export const linkFaults: readonly FaultKind[] = [
  {
    network: 'proxies',
    name: 'link-delay',
    describes: 'peer traffic is delayed by up to 400 ms, with a different delay and jitter on each link',
    inject: (world) => keepSetting(world, { leastMs: 2_000, mostMs: 6_000 }, () => delay(world)),
  },
  {
    network: 'proxies',
    name: 'link-cut',
    describes: 'peer connections are repeatedly reset in the middle of a frame',
    inject: (world) => keepSetting(world, { leastMs: 500, mostMs: 3_000 }, () => cut(world)),
  },
  {
    network: 'proxies',
    name: 'link-stall',
    describes: 'some links stall for up to 6 s and then deliver their bytes, like half-open connections',
    inject: (world) =>
      keepSetting(world, { leastMs: 1_000, mostMs: 6_000 }, () =>
        world.random.percent(25) ? { kind: 'stall' } : { kind: 'none' },
      ),
  },
  {
    network: 'proxies',
    name: 'link-flip',
    describes: 'bits in peer traffic are flipped without TCP noticing',
    inject: (world) =>
      keepSetting(world, { leastMs: 1_000, mostMs: 3_000 }, () =>
        world.random.percent(50) ? { kind: 'flip', percent: world.random.between(1, 5) } : { kind: 'none' },
      ),
  },
  {
    network: 'proxies',
    name: 'link-mixed',
    describes: 'each link gets a random fault: none, delay, resets or stalls',
    inject: (world) =>
      keepSetting(world, { leastMs: 1_000, mostMs: 4_000 }, () =>
        world.random.pick<LinkFault>([{ kind: 'none' }, delay(world), cut(world), { kind: 'stall' }]),
      ),
  },
];

/** Periodically picks a new fault for every link. */
async function keepSetting(
  world: FaultWorld,
  every: { readonly leastMs: number; readonly mostMs: number },
  draw: () => LinkFault,
): Promise<() => Promise<void>> {
  const { network } = world;
  if (!(network instanceof ProxyNetwork)) throw new Error('link faults require the proxy network');
  const before = { ...network.counts };
  while (!world.over()) {
    const faults = new Map(allLinks(world.cluster.nodes.length).map((link) => [link, draw()]));
    const broken = [...faults.values()].filter(({ kind }) => kind !== 'none').length;
    world.notify(`${broken} of ${faults.size} links are broken`);
    network.set(faults);
    await world.sleep(world.random.between(every.leastMs, every.mostMs));
  }
  const [cuts, flips] = [network.counts.cuts - before.cuts, network.counts.flips - before.flips];
  if (cuts + flips > 0) world.notify(`${cuts} connections were cut and ${flips} bits flipped`);
  return () => network.heal();
}

function delay(world: FaultWorld): LinkFault {
  const leastMs = world.random.between(0, 300);
  return { kind: 'delay', leastMs, mostMs: leastMs + world.random.between(0, 100) };
}

function cut(world: FaultWorld): LinkFault {
  return { kind: 'cut', afterBytes: world.random.between(1, 200_000) };
}
