/** Resends calls about linearizable keys through random nodes until one of them responds. */

import { setTimeout as sleep } from 'node:timers/promises';
import { ClientError, Status } from 'nice-grpc';
import type { KeyValueServiceClient } from '../../src/gen/kindred/v1/kv.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';

/** Shorter than the longest fault, so that a retry can race with its original. */
const attemptMs = 3_000;
const outcomeWithinMs = 120_000;
const pauseMs = 50;
const transientCodes = [
  Status.ABORTED,
  Status.CANCELLED,
  Status.DEADLINE_EXCEEDED,
  Status.RESOURCE_EXHAUSTED,
  Status.UNAVAILABLE,
];

export class ResentCalls {
  retries = 0;
  readonly #nodes: readonly RealNode[];
  readonly #random: SeededRandom;

  constructor(nodes: readonly RealNode[], random: SeededRandom) {
    this.#nodes = nodes;
    this.#random = random;
  }

  async send<Response>(
    call: (client: KeyValueServiceClient, signal: AbortSignal) => Promise<Response>,
  ): Promise<Response> {
    for (const giveUpMs = performance.now() + outcomeWithinMs; ; await sleep(pauseMs)) {
      const signal = AbortSignal.timeout(attemptMs);
      try {
        return await call(this.#random.pick(this.#nodes).keyValue, signal);
      } catch (error) {
        const isTransient =
          signal.aborted || (error instanceof ClientError && transientCodes.includes(error.code));
        if (!isTransient || performance.now() > giveUpMs) throw error;
        this.retries++;
      }
    }
  }
}

export function keyOf(name: string): { readonly bucket: string; readonly key: Buffer } {
  return { bucket: linearizableBucket.name, key: Buffer.from(name) };
}
