/** Typed calls to the node's RPCs on behalf of an HTTP request. Every failure is an RpcError. */

import { encodeMessage } from '../grpc-server/encode-message.ts';
import type { MethodDefinition, RequestOf, ResponseOf, ServiceDefinition } from '../grpc-server/service.ts';
import type { Exchange } from './exchange.ts';
import { bufferOf } from './keys/url-bytes.ts';

/** Returns a function that calls a unary method, as in `unaryRpc(KeyValueServiceDefinition, 'get')`. */
export function unaryRpc<D extends ServiceDefinition, Name extends keyof D['methods'] & string>(
  service: D,
  name: Name,
): (exchange: Exchange, request: RequestOf<D['methods'][Name]>) => Promise<ResponseOf<D['methods'][Name]>> {
  const method = service.methods[name] as MethodDefinition;
  const path = `/${service.fullName}/${method.name}`;
  const decode = (bytes: Buffer): ResponseOf<D['methods'][Name]> => method.responseType.decode(bytes);
  return (exchange, request) =>
    exchange.context.transport
      .unary(path, bufferOf(encodeMessage(method.requestType, request)), exchange)
      .then(decode);
}

/**
 * Returns a function that calls a server-streaming method. The node produces responses only as fast as the caller consumes them.
 * Leaving the loop cancels the call. If the client disconnects, the loop throws CANCELLED.
 */
export function streamRpc<D extends ServiceDefinition, Name extends keyof D['methods'] & string>(
  service: D,
  name: Name,
): (
  exchange: Exchange,
  request: RequestOf<D['methods'][Name]>,
) => AsyncGenerator<ResponseOf<D['methods'][Name]>, void> {
  const method = service.methods[name] as MethodDefinition;
  const path = `/${service.fullName}/${method.name}`;
  return async function* (exchange, request) {
    for await (const bytes of exchange.context.transport.stream(
      path,
      bufferOf(encodeMessage(method.requestType, request)),
      exchange,
    )) {
      yield method.responseType.decode(bytes);
    }
  };
}
