/** The keys that `kindred lock --attach` stores for as long as it holds the lock. */

import { randomBytes } from 'node:crypto';
import { KeyValueServiceDefinition, type Lease, PutRequest, TransactRequest } from '../gen/kindred/v1/kv.ts';
import type { ClusterClient } from '../toolkit/client/client.ts';
import { asFailure, CallFailure } from '../toolkit/client/failure.ts';
import { type KeyFlags, keyOf } from '../toolkit/client/request-options.ts';
import { type Terminal, UsageError } from '../toolkit/output/terminal.ts';

export class AttachedKeys {
  readonly #client: ClusterClient;
  readonly #puts: readonly PutRequest[];

  /** Throws UsageError unless each entry is `KEY=VALUE` with a unique key other than the lock's. */
  constructor(client: ClusterClient, lockName: string, entries: readonly string[], flags: KeyFlags) {
    this.#client = client;
    const names = new Set<string>();
    this.#puts = entries.map((entry) => {
      const split = entry.indexOf('=');
      if (split < 1) throw new UsageError(`--attach "${entry}" must be KEY=VALUE`);
      const name = entry.slice(0, split);
      if (name === lockName) throw new UsageError(`--attach "${name}" is the lock itself; use another key`);
      if (names.has(name)) throw new UsageError(`--attach has the key "${name}" twice; keep only one`);
      names.add(name);
      return PutRequest.create({
        key: keyOf(name, flags),
        value: { data: Buffer.from(entry.slice(split + 1)) },
      });
    });
  }

  /** Returns false if the lease has ended. Throws CallFailure. */
  async store(lease: Lease): Promise<boolean> {
    const mutations = this.#puts.map((value) => ({ op: { $case: 'put', value } }) as const);
    const options = { requestId: randomBytes(16), retry: false };
    const request = TransactRequest.create({ mutations, lease, options });
    return (await this.#client.mutate(KeyValueServiceDefinition, 'transact', request)).applied;
  }

  /** Reads the keys of a released lock, which makes watches report their deletion immediately. */
  async read(terminal: Terminal): Promise<void> {
    const keys = this.#puts.flatMap(({ key }) => key ?? []);
    const read = await this.#client
      .query(KeyValueServiceDefinition, 'transactGet', { keys })
      .catch(asFailure);
    if (read instanceof CallFailure)
      terminal.err(
        `warning: watches may not see the attached keys vanish until the TTL ends: ${read.message}\n`,
      );
  }
}
