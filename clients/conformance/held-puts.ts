/** Delays a scripted node's responses until a client has sent all the puts that it may have in flight. */

import { PassThrough } from 'node:stream';
import type { PipelineRequest, PutRequest } from '../../src/gen/kindred/v1/kv.ts';

/** How long further puts have to arrive. It is well below the second after which a client stops counting calls that are stuck. */
const GRACE_MS = 300;

export class HeldPuts {
  isHolding = true;
  #left: number;
  readonly #released = Promise.withResolvers<void>();

  constructor(count: number) {
    this.#left = count;
  }

  /** Counts a put, and resolves when the node may respond to it. */
  hold(): Promise<void> {
    if (--this.#left === 0) setTimeout(() => this.#release(), GRACE_MS);
    return this.#released.promise;
  }

  #release(): void {
    this.isHolding = false;
    this.#released.resolve();
  }
}

/** Serves a stream of puts. It keeps reading while earlier puts wait for their responses. */
export function pipelineOfPuts(
  requests: AsyncIterable<PipelineRequest>,
  put: (request: PutRequest) => Promise<object>,
): AsyncIterable<object> {
  const responses = new PassThrough({ objectMode: true });
  const serve = async (): Promise<void> => {
    const pending: Promise<unknown>[] = [];
    for await (const { operations } of requests) {
      const results = operations.map(async ({ id, op }) => ({
        id,
        result: op?.$case === 'put' ? { $case: 'put', value: await put(op.value) } : undefined,
      }));
      pending.push(Promise.all(results).then((all) => responses.write({ results: all })));
    }
    await Promise.all(pending);
  };
  serve().then(
    () => responses.end(),
    (error: Error) => responses.destroy(error),
  );
  return responses;
}
