import { crc32 } from 'node:zlib';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { OperationError } from '../../core/failure.ts';
import { partitionId } from '../../core/identity.ts';
import { digest64 } from '../../env/xxhash.ts';
import { type ScanState, scanTokenForm } from './resume-token.ts';
import { StreamTokens } from './stream-tokens.ts';

const text = (from: string): Uint8Array => new TextEncoder().encode(from);
const tokensOf = (cluster: string) => new StreamTokens(scanTokenForm(4_096), text(cluster), digest64, crc32);
const tokens = tokensOf('cluster');
const scope = tokens.scopeOf(text('all keys of b'));
const state: ScanState = {
  position: { partition: partitionId(17), after: text('b\0key') },
  rows: 1_000_000,
  bytes: 2 ** 40,
};

function problemOf(token: Uint8Array, of = scope, reader = tokens): string {
  try {
    reader.decode(token, of, 'resume_token');
  } catch (error) {
    if (error instanceof OperationError && error.failure.kind === 'invalid') {
      expect(error.failure).toMatchObject({ field: 'resume_token', reason: 'resume-invalid' });
      return error.failure.problem;
    }
    throw error;
  }
  return 'none';
}

test('a token round-trips and is at most 2 KiB', () => {
  const longest = {
    ...state,
    position: { ...state.position, after: new Uint8Array(64 + 1 + 1_024).fill(7) },
  };
  const first = { position: { partition: partitionId(0), after: undefined }, rows: 0, bytes: 0 };
  for (const each of [state, longest, first]) {
    const token = tokens.encode(each, scope);
    expect(token.length).toBeLessThanOrEqual(2_048);
    expect(tokens.decode(token, scope, 'resume_token')).toEqual(each);
  }
});

test('the token format is stable', () => {
  const token = '016bb88107700e77a311c0843d8080808080200562006b6579';
  expect(Buffer.from(tokens.encode(state, scope)).toString('hex').slice(0, -8)).toBe(token);
});

test('rejects a token that is corrupt or from another request or cluster', () => {
  const token = tokens.encode(state, scope);
  expect(problemOf(token, tokens.scopeOf(text('all keys of c')))).toContain('a different request');
  const other = tokensOf('other');
  expect(problemOf(token, other.scopeOf(text('all keys of b')), other)).toContain('another cluster');
  expect(problemOf(new Uint8Array(2_049))).toContain('2,049 bytes');
  fc.assert(
    fc.property(fc.nat(token.length - 1), fc.integer({ min: 1, max: 255 }), (at, change) => {
      const corrupt = token.slice();
      corrupt[at] = (corrupt[at] as number) ^ change;
      expect(problemOf(corrupt)).toContain('is corrupt');
    }),
  );
  for (let length = 0; length < token.length; length++)
    expect(problemOf(token.subarray(0, length))).toContain('is corrupt');
});
