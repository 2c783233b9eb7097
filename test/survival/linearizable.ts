/**
 * Clients add 1 to linearizable keys by compare-and-set, while their leaders are killed, stand still and are cut off. Do writes go on soon, does
 * each count once, and do revisions grow, as fencing tokens have to?
 */

import { randomBytes, randomInt } from 'node:crypto';
import { ClientError } from 'nice-grpc';
import { pause } from '../chaos/program.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { atLeast, atMost, type Campaign, shown } from './campaign.ts';
import { type NodeFault, nodeFaults, startLinearizable, suffer } from './linearizable-cluster.ts';
import { waitFor } from './survival-cluster.ts';

/**
 * A write that was sent to a silent leader waits until its client gives up. With equal times all clients would do so together, and the
 * figures would be multiples of that time.
 */
const responseMsMin = 500;
const responseMsMax = 1_000;
const withoutWriteSeconds = 2;
/** A request that fails is sent again through the next node, with the same id. After so many attempts its outcome is unknown. */
const attemptsMax = 10;

export const linearizable: Campaign = {
  name: 'linearizable',
  describes:
    'compare-and-set while leaders are killed, stand still and are cut off: writes go on within 2 s, and each counts once',
  defaults: { seconds: 5, keys: 3, rounds: 5, clients: 50 },
  async run({ nodes, engine, seconds, keys: count, rounds, clients: wanted = count, say }) {
    await using cluster = await startLinearizable({ nodes, engine, cuttable: true });
    const clientsOfKey = Math.ceil(wanted / count);
    const keys = Array.from({ length: count }, (_, index) => new AddedKey(`added/${index}`));
    const ended = new AbortController();
    const clients = keys.flatMap((key) =>
      Array.from({ length: clientsOfKey }, (_, index) => key.add(cluster.nodes, index, ended.signal)),
    );
    const longest = new Map<NodeFault, number>();
    let contendedMost = 0;
    try {
      await waitFor('every key is written', 60_000, async () =>
        keys.every(({ acknowledged }) => acknowledged > 0),
      );
      for (let round = 0; round < rounds; round++) {
        for (const fault of nodeFaults) {
          const { leader } = keys[round % count] as AddedKey;
          const number = cluster.nodes.findIndex(({ id }) => id === leader);
          for (const key of keys) key.watch();
          let withoutMs = 0;
          await suffer(cluster, { fault, number, ms: seconds * 1000 }, () => {
            withoutMs = Math.max(...keys.map((key) => key.longestWithoutMs()));
          });
          const contended = keys.reduce((sum, key) => sum + key.contended, 0);
          say(
            `${leader}, ${fault}: a key without a write for ${Math.round(withoutMs)} ms, ${contended} writes broken off`,
          );
          contendedMost = Math.max(contendedMost, contended);
          longest.set(fault, Math.max(longest.get(fault) ?? 0, withoutMs));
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
    const without = 'longest time without an acknowledged write of a key, after';
    return [
      atLeast('additions acknowledged', sum.acknowledged, 1, ''),
      shown('additions whose outcome no client knows', sum.unknown),
      ...[...longest].map(([fault, ms]) =>
        atMost(`${without} ${fault}`, ms / 1000, withoutWriteSeconds, 's'),
      ),
      atMost('writes that changes of the leader broke off, most in one fault', contendedMost, wanted, '', 0),
      atMost('acknowledged additions that are gone', sum.lost, 0, '', 0),
      atMost('additions that counted twice', sum.twice, 0, '', 0),
      atMost('revisions that are not greater than an earlier one', sum.older, 0, '', 0),
    ];
  },
};

/** One request to add 1 to what a client has read. */
interface Addition {
  readonly value: number;
  readonly revision: number;
  readonly requestId: Uint8Array;
  /** The greatest revision that was acknowledged to anybody before the first attempt. */
  readonly revisionBefore: number;
}

/** A number that clients add 1 to. */
class AddedKey {
  readonly name: string;
  acknowledged = 0;
  unknown = 0;
  olderRevisions = 0;
  /** The node that made the last acknowledged write. */
  leader = '';
  /** Writes that were under way when another node took the lead, since `watch`. */
  contended = 0;
  #revision = 0;
  #writtenMs = 0;
  #longestMs = 0;

  constructor(name: string) {
    this.name = name;
  }

  /** From now on counts what `longestWithoutMs` answers. */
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

  /** One client. It keeps to a node until that does not answer. */
  async add(nodes: readonly RealNode[], first: number, ended: AbortSignal): Promise<void> {
    let at = first;
    const node = (): RealNode => nodes[at % nodes.length] as RealNode;
    const moveOn = async (): Promise<void> => {
      at++;
      await pause(10);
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

  /** False if there is no answer. */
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
