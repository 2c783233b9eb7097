/**
 * Clients increment linearizable keys by compare-and-set while leaders are killed, paused and partitioned. Writes must resume
 * quickly, each must count once, and revisions must increase so that they work as fencing tokens.
 */

import { randomBytes, randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { ClientError } from 'nice-grpc';
import { atLeast, atMost, type Campaign, none, shown } from '../campaign/campaign.ts';
import { cuttableNetwork, startCluster } from '../campaign/campaign-cluster.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { waitFor } from '../support/clusters/until.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { isolated, killed, paused, suffer } from './node-faults.ts';

/**
 * A write to an unresponsive leader blocks until the client times out. The timeouts vary, because otherwise all clients would give
 * up together and the results would be multiples of the timeout.
 */
const responseMsMin = 500;
const responseMsMax = 1_000;
const withoutWriteSeconds = 2;
/** A failed request is retried through the next node with the same ID. After this many attempts, its outcome is unknown. */
const attemptsMax = 10;

export const linearizable: Campaign = {
  name: 'linearizable',
  describes:
    'compare-and-set while leaders are killed, paused and partitioned; writes must resume within 2 s, and each must count once',
  defaults: { seconds: 5, keys: 3, rounds: 5, clients: 50 },
  async run(options) {
    const { seconds, keys: count, rounds, clients: wanted = count, say } = options;
    await using network = await cuttableNetwork(options);
    await using cluster = await startCluster(options, { buckets: [linearizableBucket], network });
    const clientsOfKey = Math.ceil(wanted / count);
    const keys = Array.from({ length: count }, (_, index) => new AddedKey(`added/${index}`));
    const ended = new AbortController();
    const clients = keys.flatMap((key) =>
      Array.from({ length: clientsOfKey }, (_, index) => key.add(cluster.nodes, index, ended.signal)),
    );
    const longest = new Map<string, number>();
    let contendedMost = 0;
    try {
      await waitFor('every key is written', 60_000, async () =>
        keys.every(({ acknowledged }) => acknowledged > 0),
      );
      for (let round = 0; round < rounds; round++) {
        for (const fault of [killed, paused, isolated(cluster, network)]) {
          const { leader } = keys[round % count] as AddedKey;
          for (const key of keys) key.watch();
          const withoutMs = await suffer(cluster, cluster.node(leader), fault, async () => {
            await sleep(seconds * 1000);
            return Math.max(...keys.map((key) => key.longestWithoutMs()));
          });
          const contended = keys.reduce((sum, key) => sum + key.contended, 0);
          say(
            `${leader}, ${fault.name}: longest write gap ${Math.round(withoutMs)} ms, ${contended} writes interrupted`,
          );
          contendedMost = Math.max(contendedMost, contended);
          longest.set(fault.name, Math.max(longest.get(fault.name) ?? 0, withoutMs));
        }
      }
    } finally {
      ended.abort();
      await Promise.all(clients);
    }
    const sum = { acknowledged: 0, unknown: 0, lost: 0, twice: 0, older: 0 };
    for (const key of keys) {
      let value = 0;
      await waitFor(`${key.name} is read`, 60_000, async () => {
        ({ value } = await key.read(cluster.node(0)));
        return true;
      });
      sum.acknowledged += key.acknowledged;
      sum.unknown += key.unknown;
      sum.lost += Math.max(0, key.acknowledged - value);
      sum.twice += Math.max(0, value - key.acknowledged - key.unknown);
      sum.older += key.olderRevisions;
    }
    const without = "longest gap in a key's acknowledged writes after";
    return [
      atLeast('additions acknowledged', sum.acknowledged, 1),
      shown('additions with unknown outcome', sum.unknown),
      ...[...longest].map(([fault, ms]) =>
        atMost(`${without} ${fault}`, ms / 1000, withoutWriteSeconds, 's'),
      ),
      atMost('most writes interrupted by leader changes in one fault', contendedMost, wanted, '', 0),
      none('acknowledged additions lost', sum.lost),
      none('additions applied twice', sum.twice),
      none('revisions that did not increase', sum.older),
    ];
  },
};

/** A request to add 1 to the value that a client has read. */
interface Addition {
  readonly value: number;
  readonly revision: number;
  readonly requestId: Uint8Array;
  /** The highest revision acknowledged to any client before the first attempt. */
  readonly revisionBefore: number;
}

/** A key that clients increment. */
class AddedKey {
  readonly name: string;
  acknowledged = 0;
  unknown = 0;
  olderRevisions = 0;
  /** The node that led the last acknowledged write. */
  leader = '';
  /** The number of writes interrupted by a leader change since `watch` was called. */
  contended = 0;
  #revision = 0;
  #writtenMs = 0;
  #longestMs = 0;

  constructor(name: string) {
    this.name = name;
  }

  /** Starts a new measurement for `longestWithoutMs`. */
  watch(): void {
    this.#writtenMs = performance.now();
    this.#longestMs = 0;
    this.contended = 0;
  }

  longestWithoutMs(): number {
    return Math.max(this.#longestMs, performance.now() - this.#writtenMs);
  }

  async read(node: RealNode): Promise<{ readonly value: number; readonly revision: number }> {
    const { versions, revision = 0 } = await node.keyValue.get({ key: this.#key }, withinTime());
    const body = versions[0]?.body;
    return { value: body?.$case === 'value' ? Number(Buffer.from(body.value.data)) : 0, revision };
  }

  /** Runs one client, which uses the same node until that node stops responding. */
  async add(nodes: readonly RealNode[], first: number, ended: AbortSignal): Promise<void> {
    let at = first;
    const node = (): RealNode => nodes[at % nodes.length] as RealNode;
    const moveOn = async (): Promise<void> => {
      at++;
      await sleep(10);
    };
    while (!ended.aborted) {
      const seen = await this.read(node()).catch(() => undefined);
      if (seen === undefined) {
        await moveOn();
        continue;
      }
      const addition = { ...seen, requestId: randomBytes(16), revisionBefore: this.#revision };
      let attempt = 1;
      for (; attempt <= attemptsMax && !(await this.#put(node(), addition, attempt > 1)); attempt++)
        await moveOn();
      if (attempt > attemptsMax) this.unknown++;
    }
  }

  /** Returns false if there is no response. */
  async #put(node: RealNode, addition: Addition, retry: boolean): Promise<boolean> {
    const { value, revision, requestId, revisionBefore } = addition;
    const request = {
      key: this.#key,
      value: { data: Buffer.from(String(value + 1)) },
      condition: { test: { $case: 'revision', value: revision } as const },
      options: { requestId, retry },
    };
    const response = await node.keyValue.put(request, withinTime()).catch((error: unknown) => {
      // REQUEST_FORGOTTEN has the same status code.
      if (error instanceof ClientError && error.details.includes('took the lead')) this.contended++;
    });
    if (response === undefined) return false;
    if (response.applied !== true) return true;
    const written = response.revision ?? 0;
    if (written <= revisionBefore) this.olderRevisions++;
    this.#revision = Math.max(this.#revision, written);
    this.acknowledged++;
    this.leader = response.report?.coordinator ?? '';
    this.#longestMs = this.longestWithoutMs();
    this.#writtenMs = performance.now();
    return true;
  }

  get #key(): { readonly bucket: string; readonly key: Buffer } {
    return { bucket: linearizableBucket.name, key: Buffer.from(this.name) };
  }
}

function withinTime(): { readonly signal: AbortSignal } {
  return { signal: AbortSignal.timeout(randomInt(responseMsMin, responseMsMax)) };
}
