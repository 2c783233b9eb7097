/** The keys that `kindred lock --attach` stores for as long as it holds the lock. */

import { randomBytes } from 'node:crypto';
import {
  KeyValueServiceDefinition,
  type Lease,
  PutRequest,
  TransactRequest,
} from '../../gen/kindred/v1/kv.ts';
import type { ClusterClient } from '../client/client.ts';
import { CallFailure } from '../client/failure.ts';
import { type KeyFlags, keyOf } from '../client/request-options.ts';
import { type Terminal, UsageError } from '../output/terminal.ts';

export class AttachedKeys {
  readonly #client: ClusterClient;
  readonly #puts: readonly PutRequest[];

  /** Throws UsageError unless each entry is `KEY=VALUE`. */
  constructor(client: ClusterClient, entries: readonly string[], flags: KeyFlags) {
    this.#client = client;
    this.#puts = entries.map((entry) => {
      const split = entry.indexOf('=');
      if (split < 1) throw new UsageError(`--attach "${entry}" must be KEY=VALUE`);
      return PutRequest.create({
        key: keyOf(entry.slice(0, split), flags),
        value: { data: Buffer.from(entry.slice(split + 1)) },
      });
    });
  }

  /** Returns false if the lease has ended. Throws CallFailure. */
  async store(lease: Lease): Promise<boolean> {
    const mutations = this.#puts.map((value) => ({ op: { $case: 'put', value } }) as const);
    const request = TransactRequest.create({ mutations, lease, options: { requestId: randomBytes(16) } });
    return (await this.#client.mutate(KeyValueServiceDefinition, 'transact', request)).applied;
  }

  /** Reads the keys of a released lock, which makes watches report their deletion immediately. */
  async read(terminal: Terminal): Promise<void> {
    try {
      await this.#client.query(KeyValueServiceDefinition, 'transactGet', {
        keys: this.#puts.flatMap(({ key }) => key ?? []),
      });
    } catch (error) {
      if (!(error instanceof CallFailure)) throw error;
      terminal.err(
        `warning: watches may not see the attached keys vanish until the TTL ends: ${error.message}\n`,
      );
    }
  }
}
