/** Increments exact counters in a loop, because a runner message for each addition would cost more than the addition. */

import { type Client, type Counter, KindredError } from '../src/index.ts';
import { bytes, type Json } from './json.ts';

interface Adder {
  acknowledged: number;
  unknown: number;
  isOver: boolean;
  ended: Promise<unknown>;
}

export class Adding {
  readonly #adders = new Map<string, Adder>();

  begin(client: Client, request: Json): Json {
    const { adder: name, bucket, inProgress } = request;
    const counter = client.counter(bucket, bytes(request['key']), { exact: true });
    const adder: Adder = { acknowledged: 0, unknown: 0, isOver: false, ended: Promise.resolve() };
    adder.ended = Promise.all(Array.from({ length: inProgress }, () => addSequentially(counter, adder)));
    this.#adders.set(name, adder);
    return {};
  }

  /** Stops adding, and responds once nothing is in flight. */
  async end(request: Json): Promise<Json> {
    const adder = this.#adders.get(request['adder']);
    if (adder === undefined) throw new Error(`no adder "${request['adder']}"`);
    adder.isOver = true;
    await adder.ended;
    return { acknowledged: String(adder.acknowledged), unknown: String(adder.unknown) };
  }
}

async function addSequentially(counter: Counter, adder: Adder): Promise<void> {
  while (!adder.isOver) {
    try {
      await counter.add(1);
      adder.acknowledged++;
    } catch (error) {
      if (!(error instanceof KindredError)) throw error;
      // NONE means that the addition was counted, but the value couldn't be read.
      if (error.outcome === 'NONE') adder.acknowledged++;
      else if (error.outcome === 'UNKNOWN') adder.unknown++;
    }
  }
}
