/** Creates and removes the things that a node keeps state for: connections, watches, expiring keys and buckets. */

import { ignoreFailedCall } from './journal.ts';
import type { SecuredCluster } from './secured-cluster.ts';

/** A watch must survive a restart, so this limit is longer than a restart takes. */
const eventMsMax = 120_000;
const ttlMs = 30_000;

export class Churn {
  events = 0;
  buckets = 0;
  readonly missedEvents: string[] = [];
  readonly failedCommands: string[] = [];
  readonly #secured: SecuredCluster;

  constructor(secured: SecuredCluster) {
    this.#secured = secured;
  }

  /** Connects a new client, which watches a new key until it sees its own write. */
  async visit(bucket: string, turn: number): Promise<void> {
    using client = this.#secured.connect();
    const key = `visit/${turn}`;
    const signal = AbortSignal.timeout(eventMsMax);
    let isWritten = false;
    const watch = async (): Promise<void> => {
      for await (const event of client.watch(bucket, {
        key,
        includeCurrent: true,
        reportExpiry: true,
        signal,
      })) {
        if (event.kind === 'change' && event.state.state !== 'absent') {
          this.events++;
          return;
        }
        // After a gap, the key may have expired unseen, so each `synced` is followed by a new write.
        if (event.kind !== 'synced') continue;
        isWritten = false;
        await client.bucket(bucket).put(key, turn, { ttlMs });
        isWritten = true;
      }
    };
    await watch().catch(ignoreFailedCall);
    if (signal.aborted && isWritten) this.missedEvents.push(`a watch of ${bucket} ${key} missed a write`);
  }

  /** Creates a bucket, writes to it and deletes it. A command that fails during a restart is repeated, as an operator would do. */
  async useBucket(turn: number): Promise<void> {
    const name = `temporary-${turn}`;
    const policy = turn % 2 === 0 ? 'siblings' : 'linearizable';
    await this.#untilDone(/already exists/, 'bucket', 'create', name, '--set', `conflict_policy=${policy}`);
    using client = this.#secured.connect();
    const entries = Array.from({ length: 100 }, (_, at) => [`key/${at}`, at] as const);
    await client.bucket(name).putMany(entries).catch(ignoreFailedCall);
    await this.#untilDone(/does not exist|no bucket/, 'bucket', 'delete', name, '--confirm', name);
    this.buckets++;
  }

  /** `done` matches the error that shows that an earlier attempt took effect. */
  async #untilDone(done: RegExp, ...args: readonly string[]): Promise<void> {
    const endMs = performance.now() + eventMsMax;
    for (let attempt = 1; ; attempt++) {
      try {
        await this.#secured.kindred(...args);
        return;
      } catch (error) {
        if (attempt > 1 && done.test(String(error))) return;
        if (performance.now() > endMs) throw error;
        this.failedCommands.push(String(error));
      }
    }
  }
}
