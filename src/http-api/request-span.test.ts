import { IncomingMessage, ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import { expect, test, vi } from 'vitest';
import { traceRequest } from './request-span.ts';

const target = { route: '/v1/buckets/{bucket}/keys/{key}', rpc: 'kindred.v1.KeyValueService/Put' };

function traced(headers: Record<string, string> = {}) {
  const url = '/v1/buckets/carts/keys/secret?ttl=1h';
  const response = new ServerResponse(
    Object.assign(new IncomingMessage(new Socket()), { method: 'PUT', url, headers }),
  );
  const attributes = {};
  const set = (more: object) => Object.assign(attributes, more);
  const span = { recordsKeys: false, set, context: vi.fn(), child: vi.fn(), rename: vi.fn(), end: vi.fn() };
  const tracer = traceRequest({ request: () => span, peerCall: vi.fn() }, response, 0, () => target);
  return { span, attributes, tracer, respond: (status: number) => response.writeHead(status).emit('close') };
}

test('a span omits the key and an overlong header, and parses an IPv6 host', () => {
  const { attributes, respond } = traced({ host: '[::1]:7600', 'user-agent': 'x'.repeat(513) });
  respond(400);
  expect(attributes).toMatchObject({
    'url.path': '/v1/buckets/REDACTED/keys/REDACTED',
    'user_agent.original': undefined,
    'server.address': '::1',
    'server.port': 7600,
  });
});

test.each([
  [200, 'ABORTED'],
  [412, undefined],
  [503, 'ABORTED'],
])('the span of a failed RPC ends with the response %i, and has the error %s', (status, error) => {
  const { span, attributes, tracer, respond } = traced();
  tracer.request(target.rpc, {}, 0)?.end('ABORTED');
  expect(span.end).not.toHaveBeenCalled();
  respond(status);
  expect(span.end.mock.calls).toEqual([[error]]);
  expect(attributes).toMatchObject({ 'http.response.status_code': status, 'rpc.method': target.rpc });
});
