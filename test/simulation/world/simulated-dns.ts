/** Gives simulated machines IP addresses, and host names that can lead to the wrong one. */

import { isAddress } from '../../../src/config/host.ts';
import type { Network } from '../../../src/env/network.ts';
import { silentHost } from './simulated-network.ts';
import type { StreamEnd } from './simulated-stream.ts';

export class SimulatedDns {
  /** The records that differ from a machine's current address. `undefined` is a negative response. */
  readonly staleRecords: Map<string, string | undefined> = new Map();
  /** Machines whose connections appear to come from another address. */
  readonly translated: Set<string> = new Set();
  readonly #addresses = new Map<string, string>();
  readonly #machineOf: (host: string) => string;
  readonly #expiries = new Map<string, () => boolean>();
  #assigned = 0;

  constructor(machineOf: (host: string) => string = (host) => host) {
    this.#machineOf = machineOf;
  }

  addressOf(machine: string): string {
    const address = this.#addresses.get(machine) ?? `10.0.${this.#assigned >> 8}.${this.#assigned++ & 255}`;
    this.#addresses.set(machine, address);
    return address;
  }

  /** Gives a stopped machine a new address. Its name keeps the old one, which drops all packets. */
  move(machine: string): void {
    if (!this.staleRecords.has(machine)) this.staleRecords.set(machine, this.addressOf(machine));
    this.#addresses.delete(machine);
  }

  /** Like `wrap`, but a host that has run before moves, and its stale record expires after `staleMs`. */
  restart(host: string, network: Network, nowMs: () => number, staleMs: number): Network {
    if (this.#expiries.get(host)?.()) this.staleRecords.delete(host);
    if (this.#expiries.has(host)) this.move(host);
    const untilMs = nowMs() + staleMs;
    this.#expiries.set(host, () => nowMs() >= untilMs);
    return this.wrap(host, network);
  }

  wrap(host: string, network: Network): Network {
    return {
      listen: (address, accept) =>
        network.listen(address, (channel, stream) => {
          const caller = this.#machineOf((stream as StreamEnd).link.to);
          const remote = this.translated.has(caller) ? '192.0.2.1' : this.addressOf(caller);
          accept(
            channel,
            Object.assign(stream, { addresses: { local: this.addressOf(this.#machineOf(host)), remote } }),
          );
        }),
      dial: (address, channel) => {
        const { host: name } = address;
        if (this.#expiries.get(name)?.()) this.staleRecords.delete(name);
        if (!isAddress(name) && !this.staleRecords.has(name)) return network.dial(address, channel);
        const ip = isAddress(name) ? name : this.staleRecords.get(name);
        const machine = [...this.#addresses].find(([, each]) => each === ip)?.[0];
        if (machine !== undefined) return network.dial({ ...address, host: machine }, channel);
        // No listener has port 0, so a missing name fails quickly, as a lookup would.
        return network.dial({ host: ip === undefined ? host : silentHost, port: 0 }, channel);
      },
    };
  }
}
