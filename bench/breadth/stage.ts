/** Prepares a store for a feature's call, times the call, and checks its result and its effect. */

import { type Caller, timeCall } from '../calls/call.ts';
import type { Feature, Prepare, Run } from './features.ts';
import type { Input } from './inputs.ts';

interface Prepared {
  readonly bucket: string;
  readonly prefix: string;
  readonly number: number | undefined;
}

export class Stage {
  readonly #helper: Caller;
  readonly #shared = new Map<Prepare | undefined, Map<string, Prepared>>();
  #prefixes = 0;

  /** `helper` makes the untimed calls, so a measured interface never checks its own writes. */
  constructor(helper: Caller) {
    this.#helper = helper;
  }

  /** Resolves with the milliseconds that the call took. Rejects if it fails, or if a check does. */
  async time(caller: Caller, feature: Feature, bucket: string, input: Input): Promise<number> {
    const { call: name, given, result, after } = feature;
    const { number, ...place } = await this.prepare(feature, bucket, input);
    const ms = await timeCall(caller, { name, ...place, number, ...given?.(input) }, result(input));
    if (after !== undefined) await timeCall(this.#helper, { name: after[0], ...place }, after[1](input));
    return ms;
  }

  async prepare({ prepare, isRead }: Feature, bucket: string, input: Input): Promise<Prepared> {
    const shared = this.#shared.get(prepare) ?? new Map<string, Prepared>();
    const id = `${bucket} ${input.count} ${input.bytes}`;
    const earlier = isRead && shared.get(id);
    if (earlier) return earlier;
    const prefix = `${this.#prefixes++}/`;
    const run: Run = async (name, given, folder = '') =>
      (await this.#helper.run({ name, bucket, prefix: prefix + folder, ...given }))[0];
    const prepared = { bucket, prefix, number: await prepare?.(run, input) };
    if (isRead) this.#shared.set(prepare, shared.set(id, prepared));
    return prepared;
  }
}
