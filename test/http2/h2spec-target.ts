/**
 * A test server for h2spec (github.com/summerwind/h2spec). It uses `src/http2` without gRPC, because h2spec sends GET requests.
 *
 *   node test/http2/h2spec-target.ts 8080 &
 *   h2spec --port 8080 --strict
 *
 * Without a port argument, it picks a free port and prints it.
 */

import { type AddressInfo, createServer } from 'node:net';
import { UploadBudget } from '../../src/core/admission/upload-window.ts';
import { systemEnv } from '../../src/env/system-env.ts';
import { encodeFields } from '../../src/http2/hpack-encoder.ts';
import { ServerConnection } from '../../src/http2/server-connection.ts';

const hourMs = 3_600_000;
const lifetime = {
  streamsMax: 100,
  idleMs: hourMs,
  ageMs: hourMs,
  ageGraceMs: hourMs,
  keepaliveMs: hourMs,
  keepaliveTimeoutMs: hourMs,
};

const env = systemEnv();
const uploads = new UploadBudget(0);
const heading = encodeFields([
  [':status', '200'],
  ['content-type', 'text/plain'],
]);

const server = createServer({ noDelay: true }, (socket) => {
  socket.on('error', () => socket.destroy());
  new ServerConnection(
    {
      env,
      socket,
      uploads,
      serve(stream) {
        stream.receiver = {
          body: (bytes) => stream.credit(bytes.length),
          halfClosed() {
            // Delay the response, so that streams overlap and frames can arrive after the request.
            env.timers.after(20, () => {
              stream.respond(heading, false);
              stream.write(Buffer.from('answer'));
              stream.finish('none');
            });
          },
          over() {},
        };
      },
    },
    lifetime,
  );
});
server.listen(Number(process.argv[2] ?? 0), '127.0.0.1', () => {
  console.log((server.address() as AddressInfo).port);
});
