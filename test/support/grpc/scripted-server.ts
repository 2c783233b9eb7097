/** A gRPC server without a store. It speaks the real protocol over a real socket, and a test supplies its responses. */

import type { ServerCredentials } from '@grpc/grpc-js';
import {
  type CallContext,
  createServer,
  type Server,
  ServerError,
  Status,
  type TsProtoServiceDefinition,
} from 'nice-grpc';
import { ErrorDetail } from '../../../src/gen/kindred/v1/types.ts';
import { grpcStatusOf } from '../../../src/grpc-server/status.ts';

export class ScriptedServer {
  readonly #server: Server = createServer();
  port = 0;

  /** `script` has a handler for some of the services' methods. The other methods return UNIMPLEMENTED. */
  constructor(services: readonly TsProtoServiceDefinition[], script: object) {
    for (const service of services) {
      const missing = Object.fromEntries(Object.keys(service.methods).map((name) => [name, unimplemented]));
      this.#server.add(service, { ...missing, ...script } as never);
    }
  }

  async listen(credentials?: ServerCredentials): Promise<void> {
    this.port = await this.#server.listen('127.0.0.1:0', credentials);
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  close(): void {
    this.#server.forceShutdown();
  }
}

/** Fails a call with the trailers that a node sends. Without `detail`, the failure looks as if it came from a proxy. */
export function reject(
  { trailer }: Pick<CallContext, 'trailer'>,
  code: Status,
  message: string,
  detail: Partial<ErrorDetail> | undefined,
): never {
  const { metadata } = grpcStatusOf({ code, message, detail: detail && ErrorDetail.create(detail) });
  for (const [name, value] of Object.entries(metadata.getMap())) trailer.set(name, value);
  throw new ServerError(code, message);
}

function unimplemented(): never {
  throw new ServerError(Status.UNIMPLEMENTED, 'the script has no handler for this method');
}
