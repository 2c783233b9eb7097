/** HTTP clients that can send what `fetch` can't: any Host header, client certificates and incomplete requests. */

import { type IncomingHttpHeaders, request as requestPlain } from 'node:http';
import { type RequestOptions, request as requestSecure } from 'node:https';
import { connect, type Socket } from 'node:net';
import { onTestFinished } from 'vitest';

export interface Reply {
  readonly status: number | undefined;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
  /** The parsed body, if it is JSON. */
  // biome-ignore lint/suspicious/noExplicitAny: tests match it against the expected shape
  readonly json: any;
}

export interface SendOptions extends Omit<RequestOptions, 'headers'> {
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array;
}

/** Sends one request on a new connection to loopback. It uses TLS if `ca` is set. */
export function send(port: number, path: string, { body, ...options }: SendOptions = {}): Promise<Reply> {
  return new Promise((resolve, reject) => {
    const request = options.ca === undefined ? requestPlain : requestSecure;
    const sent = request({ host: '127.0.0.1', port, path, agent: false, ...options }, (response) => {
      response.toArray().then((chunks) => {
        const text = Buffer.concat(chunks).toString();
        const { statusCode: status, headers } = response;
        const isJson = /^application\/(problem\+)?json/.test(headers['content-type'] ?? '') && text !== '';
        resolve({ status, headers, text, json: isJson ? JSON.parse(text) : undefined });
      }, reject);
    });
    sent.on('error', reject).end(body);
  });
}

/** Makes a unary Connect call with JSON, such as `KeyValueService/Get`. */
export function call(
  port: number,
  method: string,
  message: object,
  options: SendOptions = {},
): Promise<Reply> {
  const headers = { 'content-type': 'application/json', ...options.headers };
  return send(port, `/kindred.v1.${method}`, {
    method: 'POST',
    body: JSON.stringify(message),
    ...options,
    headers,
  });
}

/** Returns the JSON form of a key in the default bucket. */
export function keyOf(text: string): { readonly key: string } {
  return { key: btoa(text) };
}

/** Returns the request line and headers of a Connect call. */
export function headOf(method: string, framing: string, type = 'application/json'): string {
  return `POST /kindred.v1.${method} HTTP/1.1\r\nHost: localhost\r\nContent-Type: ${type}\r\n${framing}\r\n\r\n`;
}

/** Returns a complete unary Connect call. */
export function requestOf(method: string, message: object): string {
  const body = JSON.stringify(message);
  return headOf(method, `Content-Length: ${body.length}`) + body;
}

/** A TCP connection to loopback that is closed when the test ends. */
export class RawConnection {
  readonly socket: Socket;
  readonly closed: Promise<unknown>;
  received = '';

  constructor(port: number, text: string | Uint8Array = '') {
    this.socket = connect(port, '127.0.0.1');
    this.closed = new Promise((resolve) => this.socket.once('close', resolve));
    // The server may reset the connection, which tests observe through `closed`.
    this.socket.on('error', () => {});
    this.socket.on('data', (bytes) => {
      this.received += bytes.toString('latin1');
    });
    this.socket.write(text);
    onTestFinished(() => void this.socket.destroy());
  }
}
