/** An HTTP/2 server connection without a network. It responds to each request as soon as the request ends, and its clock is virtual. */

import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { UploadBudget } from '../../../src/core/admission/upload-window.ts';
import { ServerConnection } from '../../../src/http2/server-connection.ts';
import { FakeEnv } from '../fakes/fake-env.ts';
import { heading } from './connection-server.ts';
import { frame, frameTypes, preface } from './raw-http2.ts';

const hourMs = 3_600_000;

export class MemoryConnection {
  readonly connection: ServerConnection;
  readonly env: FakeEnv = new FakeEnv();
  /** Everything that the server has sent. */
  readonly output: Buffer[] = [];
  readonly socket: Duplex = Object.assign(new Duplex({ read() {} }), {
    write: (bytes: Buffer, done?: () => void): boolean => {
      this.output.push(Buffer.from(bytes));
      if (done !== undefined) this.env.timers.endOfTick(done);
      return true;
    },
  });
  /** The IDs of the streams that got a response. */
  readonly answered: number[] = [];
  /** The IDs of the streams that have started and haven't ended. */
  readonly unfinished: Set<number> = new Set();

  constructor() {
    const limits = { streamsMax: 100, idleMs: hourMs, ageGraceMs: hourMs };
    this.connection = new ServerConnection(
      {
        env: this.env,
        socket: this.socket as unknown as Socket,
        uploads: new UploadBudget(0),
        serve: (stream) => {
          this.unfinished.add(stream.id);
          stream.receiver = {
            body: (bytes) => stream.credit(bytes.length),
            halfClosed: () => {
              this.answered.push(stream.id);
              stream.respond(heading, false);
              stream.write(Buffer.alloc(100));
              stream.finish('none');
            },
            over: () => this.unfinished.delete(stream.id),
          };
        },
      },
      { ...limits, keepaliveMs: hourMs, keepaliveTimeoutMs: hourMs },
    );
    this.say(preface, frame(frameTypes.settings, 0, 0, Buffer.alloc(0)));
  }

  /** Delivers the bytes as one chunk. */
  say(...frames: Buffer[]): void {
    this.socket.emit('data', Buffer.concat(frames));
    this.env.settle();
  }
}
