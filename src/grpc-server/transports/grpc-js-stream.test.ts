import { expect, test, vi } from 'vitest';
import { errorCodes } from '../../http2/frame.ts';
import type { Http2Stream, Session } from '../../http2/stream.ts';
import { GrpcJsStream } from './grpc-js-stream.ts';

test('an error in an open stream resets it, so that the client does not wait forever', () => {
  const close = vi.fn();
  const write = (_: Uint8Array, taken: () => void): void => {
    taken();
    taken();
  };
  const stream = new GrpcJsStream({ write, close } as unknown as Http2Stream, {} as Session, (each) => each);
  stream.write(Buffer.of(1));
  expect(close).toHaveBeenCalledWith(errorCodes.internal);
});
