import { EventEmitter } from 'node:events';
import type { ClientHttp2Stream } from 'node:http2';
import { expect, test } from 'vitest';
import { type CallEnd, receiveResponse } from './call-response.ts';

/** Over TLS, Node.js can emit the start of the body before the headers. */
function receiveBodyFirst(status: number, early: Buffer, late: Buffer): Promise<Uint8Array | CallEnd> {
  const stream = Object.assign(new EventEmitter(), { close: () => {} }) as unknown as ClientHttp2Stream;
  const received = receiveResponse(stream, new AbortController().signal, () => expect.unreachable());
  stream.emit('data', early);
  stream.emit('response', { ':status': status }, 0, []);
  stream.emit('data', late);
  if (status === 200) stream.emit('trailers', { 'grpc-status': '0' }, 0);
  stream.emit('close');
  return received;
}

test('a message that starts before the headers are emitted is complete', async () => {
  const received = await receiveBodyFirst(200, Buffer.from([0, 0, 0, 0, 2, 7]), Buffer.from([8]));
  expect(received).toEqual(Buffer.from([7, 8]));
});

test('an error page that starts before the headers are emitted is reported by its status', async () => {
  const received = await receiveBodyFirst(503, Buffer.from('<html>'), Buffer.from('</html>'));
  expect(received).toEqual({ code: 'UNAVAILABLE', message: 'Received HTTP status code 503' });
});
