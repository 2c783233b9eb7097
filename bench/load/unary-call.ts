/** Sends one pre-encoded gRPC call through grpc-js. */

import { Client, credentials, type ServiceError } from '@grpc/grpc-js';
import type { UnaryRequest } from './requests.ts';

const passThrough = (bytes: Buffer): Buffer => bytes;
const timeoutMs = 10_000;

/** One client per endpoint. The caller must close it. */
export class UnaryClients {
  readonly #clients = new Map<string, Client>();

  /** Returns the encoded response. Rejects if the status is not OK. */
  call(endpoint: string, { path, message }: UnaryRequest): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      this.#client(endpoint).makeUnaryRequest(
        path,
        passThrough,
        passThrough,
        Buffer.from(message.buffer, message.byteOffset, message.byteLength),
        { deadline: Date.now() + timeoutMs },
        (error: ServiceError | null, response?: Buffer) => {
          if (error === null && response !== undefined) resolve(response);
          else
            reject(new Error(`${path} at ${endpoint}: ${error?.message ?? 'no response'}`, { cause: error }));
        },
      );
    });
  }

  close(): void {
    for (const client of this.#clients.values()) client.close();
    this.#clients.clear();
  }

  #client(endpoint: string): Client {
    let client = this.#clients.get(endpoint);
    if (client === undefined) {
      client = new Client(endpoint, credentials.createInsecure(), {
        'grpc.enable_channelz': 0,
        'grpc.enable_retries': 0,
      });
      this.#clients.set(endpoint, client);
    }
    return client;
  }
}
