/** Tests that the guard distinguishes a control frame flood from a busy client. */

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

/** A client whose server responds immediately while the clock is frozen. */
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

  /** Mimics grpc-go, which sends WINDOW_UPDATE and PING after the first DATA of each round trip. */
  call(): void {
    this.#streamId += 2;
    this.say(frame(frameTypes.headers, endHeaders | endStream, this.#streamId, callHeaders('/a')));
    this.say(frame(frameTypes.windowUpdate, 0, 0, uint32(100)), ping);
  }
}

test('a client may ping on every round trip at any call rate', () => {
  const client = new BusyClient();
  for (let calls = 0; calls < 10_000; calls++) client.call();
  expect(client.connection.fault).toBeUndefined();
  // Unused credit does not permit a flood.
  client.say(...Array.from({ length: 30_000 }, () => ping));
  expect(client.connection.fault).toBe('too many control or empty frames');
});
