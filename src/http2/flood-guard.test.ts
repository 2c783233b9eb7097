/** Which frames that ask for nothing are a flood, and which are the way of an honest client. */

import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { heading } from '../../test/support/grpc/connection-server.ts';
import {
  callHeaders,
  endHeaders,
  endStream,
  frame,
  frameTypes,
  preface,
} from '../../test/support/grpc/raw-http2.ts';
import { uint32 } from '../../test/support/grpc/raw-http2-client.ts';
import { UploadBudget } from '../core/admission/upload-window.ts';
import { ServerConnection } from './server-connection.ts';

const hourMs = 3_600_000;
const ping = frame(frameTypes.ping, 0, 0, Buffer.alloc(8));

/** A client of a server that answers each call at once, while the clock stands still. */
class BusyClient {
  readonly connection: ServerConnection;
  readonly #env = new FakeEnv();
  readonly #socket = new Duplex({ read() {}, write: (_bytes, _encoding, done) => done() });
  #streamId = -1;

  constructor() {
    const limits = { streamsMax: 100, idleMs: hourMs, ageGraceMs: hourMs };
    this.connection = new ServerConnection(
      {
        env: this.#env,
        socket: this.#socket as unknown as Socket,
        uploads: new UploadBudget(0),
        serve(stream) {
          stream.respond(heading, false);
          stream.write(Buffer.alloc(100));
          stream.finish('none');
        },
      },
      { ...limits, keepaliveMs: hourMs, keepaliveTimeoutMs: hourMs },
    );
    this.say(preface, frame(frameTypes.settings, 0, 0, Buffer.alloc(0)));
  }

  say(...frames: Buffer[]): void {
    this.#socket.emit('data', Buffer.concat(frames));
    this.#env.settle();
  }

  /** As a Go client does it: after the first DATA of a round trip, it says what it has taken, and measures the next one. */
  call(): void {
    this.#streamId += 2;
    this.say(frame(frameTypes.headers, endHeaders | endStream, this.#streamId, callHeaders('/a')));
    this.say(frame(frameTypes.windowUpdate, 0, 0, uint32(100)), ping);
  }
}

test('a client may measure every round trip, however many it makes in a second', () => {
  const client = new BusyClient();
  for (let calls = 0; calls < 10_000; calls++) client.call();
  expect(client.connection.fault).toBeUndefined();
  // What it did not need for its calls is no licence for a flood.
  client.say(...Array.from({ length: 30_000 }, () => ping));
  expect(client.connection.fault).toBe('too many frames that ask for nothing');
});
