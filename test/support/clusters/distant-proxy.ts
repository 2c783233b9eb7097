/** A TCP proxy that adds a fixed latency in each direction. */

import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';

export class DistantProxy {
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();

  private constructor(port: number, oneWayMs: number) {
    this.#server = createServer({ noDelay: true }, (near) => {
      const far = connect({ port, host: '127.0.0.1', noDelay: true });
      this.#carry(near, far, oneWayMs);
      this.#carry(far, near, oneWayMs);
    });
  }

  /** Listens on a free port of 127.0.0.1 and forwards to `port`. */
  static async listen(port: number, oneWayMs: number): Promise<DistantProxy> {
    const proxy = new DistantProxy(port, oneWayMs);
    await new Promise<void>((resolve) => proxy.#server.listen(0, '127.0.0.1', resolve));
    return proxy;
  }

  get address(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  #carry(from: Socket, to: Socket, oneWayMs: number): void {
    this.#sockets.add(from);
    from.on('data', (bytes) => setTimeout(() => to.write(bytes), oneWayMs));
    from.on('error', () => {});
    from.on('close', () => {
      this.#sockets.delete(from);
      to.destroy();
    });
  }
}
