/** Runs the clients for a plan's quota, roles and small disks. */

import type { Violation } from '../checkers/history.ts';
import { setUpAccess } from './access-setup.ts';
import { DiskFiller } from './disk-filler.ts';
import type { KeyName } from './plan/seed-plan.ts';
import { Readers } from './readers.ts';
import { Tenant } from './tenant.ts';
import type { WatchersDependencies } from './watchers.ts';

export class LimitClients {
  readonly #deps: WatchersDependencies;
  readonly #tenant: Tenant | undefined;
  readonly #readers: Readers | undefined;
  readonly #filler: DiskFiller | undefined;

  constructor(dependencies: WatchersDependencies) {
    const { quotaBytes, readers, capacity } = dependencies.plan;
    this.#deps = dependencies;
    this.#tenant = quotaBytes === undefined ? undefined : new Tenant(dependencies, quotaBytes);
    this.#readers = readers === undefined ? undefined : new Readers(dependencies, readers);
    this.#filler = capacity === undefined ? undefined : new DiskFiller(dependencies, capacity.reserveBytes);
  }

  /** The keys that these clients wrote outside linearizable buckets. */
  get keys(): readonly KeyName[] {
    return [this.#tenant, this.#readers, this.#filler].flatMap((client) => client?.keys ?? []);
  }

  /** The limits that the run has reached. */
  get reached(): readonly string[] {
    const reserveShare = this.#deps.cluster.space?.reserveShareMin ?? 1;
    return [
      ...(this.#tenant?.wasRejected === true ? ['quota reached'] : []),
      ...(reserveShare < 1 ? ['disk low'] : []),
      ...(reserveShare < 0.5 ? ['disk full'] : []),
    ];
  }

  /** Must finish before the faults start, because the first role or quota needs all members. */
  async prepare(): Promise<void> {
    await setUpAccess(this.#deps);
    await this.#readers?.prepare();
  }

  start(): void {
    for (const client of [this.#tenant, this.#readers, this.#filler]) client?.start();
  }

  async stop(): Promise<void> {
    for (const client of [this.#filler, this.#readers, this.#tenant]) await client?.stop();
  }

  end(): readonly Violation[] {
    return [this.#tenant, this.#readers].flatMap((client) => client?.end() ?? []);
  }
}
