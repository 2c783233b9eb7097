/**
 * Looks up the host names of peers. A lookup can't be canceled and may outlast a connection attempt, so concurrent attempts share one
 * lookup, and its result serves later attempts while DNS is slow or down (RFC 8767). Every attempt still asks DNS first, so a changed
 * record takes effect at once. All failures count as an outage, because some resolvers report an outage as a name that doesn't exist.
 * If the old address now belongs to another host, the handshake fails.
 */

import type { LookupAddress } from 'node:dns';
import { lookup } from 'node:dns/promises';
import type { LookupFunction } from 'node:net';
import type { Timers } from '../env/env.ts';
import type { LookupProblem } from '../env/network.ts';

export type ResolveName = (host: string, hints: number) => Promise<LookupAddress[]>;

/** How long an attempt waits for DNS before it uses the last known addresses. */
const freshWaitMs = 250;
const namesMax = 4_096;

export class HostNames {
  readonly #timers: Timers;
  readonly #resolve: ResolveName;
  readonly #running = new Map<string, Promise<LookupAddress[]>>();
  readonly #known = new Map<string, LookupAddress[]>();

  constructor(timers: Timers, resolve: ResolveName = (host, hints) => lookup(host, { all: true, hints })) {
    this.#timers = timers;
    this.#resolve = resolve;
  }

  /** Returns the `lookup` option for one socket. `report` is called when the lookup starts and when it ends. */
  lookupFor(report: (problem: LookupProblem | undefined) => void): LookupFunction {
    return (host, { all, hints = 0 }, done) => {
      this.#addressesOf(host, hints, report).then(
        (addresses) => {
          const [{ address, family }] = addresses as [LookupAddress];
          done(null, all === true ? addresses : address, family);
        },
        (error: NodeJS.ErrnoException) => done(error, []),
      );
    };
  }

  #addressesOf(
    host: string,
    hints: number,
    report: (problem: LookupProblem | undefined) => void,
  ): Promise<LookupAddress[]> {
    const { promise, resolve, reject } = Promise.withResolvers<LookupAddress[]>();
    const useKnown = (): void => {
      const known = this.#known.get(host);
      if (known !== undefined) resolve(known);
    };
    const timer = this.#timers.after(freshWaitMs, useKnown);
    const running =
      this.#running.get(host) ?? this.#lookUp(host, hints).finally(() => this.#running.delete(host));
    this.#running.set(host, running);
    report({ isPending: true, text: `the DNS lookup of ${host} has not finished` });
    running.then(
      (addresses) => {
        report(undefined);
        resolve(addresses);
      },
      (error: NodeJS.ErrnoException) => {
        report({ isPending: false, text: `the DNS lookup of ${host} failed with ${error.code}` });
        useKnown();
        reject(error);
      },
    );
    return promise.finally(() => timer.cancel());
  }

  async #lookUp(host: string, hints: number): Promise<LookupAddress[]> {
    const addresses = await this.#resolve(host, hints);
    if (this.#known.size >= namesMax) this.#known.clear();
    this.#known.set(host, addresses);
    return addresses;
  }
}
