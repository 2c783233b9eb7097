import { Metadata, status } from '@grpc/grpc-js';
import { expect, test } from 'vitest';
import { failureBlock } from '../../src/grpc-server/failure-block.ts';
import { grpcMessage } from './hpack-static.ts';

test.each([20, 127, 400])("reads a node's error message of %i bytes", (length) => {
  const details = 'a'.repeat(length - 4).concat(' b');
  const block = failureBlock({ code: status.UNAVAILABLE, details, metadata: new Metadata() });
  expect(grpcMessage(block)).toBe(details);
});
