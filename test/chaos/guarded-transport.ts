/**
 * A transport that catches errors from its listeners. An invalid response, such as a corrupt context, is then reported at the end
 * instead of aborting the run.
 */

import type { ClientTransport } from '../workload/client-transport.ts';

/** Passes every error that a stream listener throws to `onInvalidResponse`, and treats the item as never received. */
export function guardedTransport(
  transport: ClientTransport,
  onInvalidResponse: (error: unknown) => void,
): ClientTransport {
  const guarded =
    <Item>(listener: (item: Item) => void) =>
    (item: Item): void => {
      try {
        listener(item);
      } catch (error) {
        onInvalidResponse(error);
      }
    };
  return {
    node: transport.node,
    get: (request, options) => transport.get(request, options),
    put: (request, options) => transport.put(request, options),
    delete: (request, options) => transport.delete(request, options),
    touch: (request, options) => transport.touch(request, options),
    update: (request, options) => transport.update(request, options),
    writeOutcome: (request, options) => transport.writeOutcome(request, options),
    batchGet: (request, options, onItem) => transport.batchGet(request, options, guarded(onItem)),
    batchWrite: (request, options, onItem) => transport.batchWrite(request, options, guarded(onItem)),
    pipeline: (request, options, onResult) => transport.pipeline(request, options, guarded(onResult)),
  };
}
