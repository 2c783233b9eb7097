/** A watch that a scenario reads step by step. */

import { GetResponse_State } from '../../../../src/gen/kindred/v1/kv.ts';
import type { WatchResponse } from '../../../../src/gen/kindred/v1/watch.ts';
import { textOf, valuesOf } from './requests.ts';
import type { SimulatedNode } from './simulated-node.ts';

export type WatchRequest = Parameters<SimulatedNode['watches']['watch']>[0];

export function rangeOf(bucket: string, prefix = ''): WatchRequest {
  return { target: { $case: 'range', value: { bucket, prefix: Buffer.from(prefix) } } };
}

export class OpenWatch {
  readonly messages: WatchResponse[] = [];
  /** The last reported value of each key. */
  readonly values: Record<string, string> = {};
  readonly #stream: AsyncIterator<WatchResponse>;

  constructor(node: SimulatedNode, request: WatchRequest) {
    this.#stream = node.watches.watch(request)[Symbol.asyncIterator]();
  }

  /** Opens a watch, and reads until it is synced. */
  static async synced(node: SimulatedNode, request: WatchRequest): Promise<OpenWatch> {
    const watch = new OpenWatch(node, request);
    await watch.readUntil(() => watch.messages.some(({ synced }) => synced));
    return watch;
  }

  get token(): Uint8Array {
    return this.messages.at(-1)?.resumeToken ?? new Uint8Array();
  }

  get hasGap(): boolean {
    return this.messages.some(({ gap }) => gap);
  }

  /** Reads until the watch has reported all of these values. */
  reports(values: Readonly<Record<string, string>>): Promise<void> {
    return this.readUntil(() => Object.entries(values).every(([key, value]) => this.values[key] === value));
  }

  async readUntil(condition: () => boolean): Promise<void> {
    while (!condition()) {
      const next = await this.#stream.next();
      if (next.done) throw new Error('the watch has ended');
      this.messages.push(next.value);
      for (const { key, state } of next.value.changes) {
        if (state === undefined) throw new Error('the change has no state');
        const isAbsent = state.state === GetResponse_State.STATE_ABSENT;
        this.values[textOf(key?.key)] = isAbsent ? '(absent)' : valuesOf(state).join('|');
      }
    }
  }

  async close(): Promise<void> {
    await this.#stream.return?.();
  }
}
