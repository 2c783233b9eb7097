import { connect as connectHttp2, type Settings as Http2Settings } from 'node:http2';
import { GetRequest } from '../../../src/gen/kindred/v1/kv.ts';
import type { ErrorDetail } from '../../../src/gen/kindred/v1/types.ts';
import { detailsTrailer, errorDetailOf } from '../../../src/grpc-server/error-detail.ts';

export interface RawResponse {
  readonly httpStatus: number | undefined;
  readonly grpcStatus: string | undefined;
  readonly message: string;
  /** Decoded as Latin-1. */
  readonly body: string;
  readonly reset: number;
  /** The value of `grpc-retry-pushback-ms`. */
  readonly pushback: string | undefined;
  readonly detail: ErrorDetail | undefined;
  /** The value of `grpc-accept-encoding`. */
  readonly encodings: string | undefined;
}

/** Sends a gRPC call as a raw HTTP/2 request and returns the result. */
export async function rawCall(
  address: string,
  headers: Record<string, string | string[]>,
  sent: Uint8Array | undefined,
  settings: Http2Settings = {},
): Promise<RawResponse> {
  const session = connectHttp2(`http://${address}`, { settings, maxSendHeaderBlockLength: 2 ** 20 });
  session.on('error', () => {});
  try {
    return await new Promise<RawResponse>((resolve) => {
      const stream = session.request(
        {
          ':method': 'POST',
          ':path': '/kindred.v1.KeyValueService/Get',
          'content-type': 'application/grpc',
          te: 'trailers',
          ...headers,
        },
        { endStream: false },
      );
      let httpStatus: number | undefined;
      let grpcStatus: string | undefined;
      let message = '';
      let pushback: string | undefined;
      let detail: ErrorDetail | undefined;
      let encodings: string | undefined;
      const take = (received: Record<string, unknown>): void => {
        if (received[':status'] !== undefined) httpStatus = Number(received[':status']);
        encodings ??= received['grpc-accept-encoding'] as string | undefined;
        if (received['grpc-status'] !== undefined) {
          grpcStatus = String(received['grpc-status']);
          message = decodeURI(String(received['grpc-message'] ?? ''));
          pushback = received['grpc-retry-pushback-ms'] as string | undefined;
          detail = errorDetailOf(Buffer.from(String(received[detailsTrailer] ?? ''), 'base64'));
        }
      };
      stream.on('response', take);
      stream.on('trailers', take);
      stream.on('error', () => {});
      let body = '';
      stream.on('data', (data: Buffer) => {
        body += data.toString('latin1');
      });
      stream.on('close', () =>
        resolve({
          httpStatus,
          grpcStatus,
          message,
          body,
          reset: stream.rstCode,
          pushback,
          detail,
          encodings,
        }),
      );
      if (sent === undefined) stream.end();
      else stream.end(sent);
    });
  } finally {
    session.destroy();
  }
}

/** An encoded get request for the key `k`. */
export const getRequest: Uint8Array = GetRequest.encode(
  GetRequest.fromPartial({ key: { key: Buffer.from('k') } }),
).finish();
