import { crc32 } from 'node:zlib';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { OperationError } from '../../core/failure.ts';
import { nodeId, replicaId } from '../../core/identity.ts';
import { digest64 } from '../../env/xxhash.ts';
import { StreamTokens } from '../../scan/core/stream-tokens.ts';
import { type ClientPoint, watchTokenForm } from './resume-point.ts';

const text = (from: string): Uint8Array => new TextEncoder().encode(from);
const tokens = new StreamTokens(watchTokenForm, text('cluster'), digest64, crc32);
const scope = tokens.scopeOf(text('all of b'));
const point: ClientPoint = {
  isSynced: true,
  plan: 0xdead_beef,
  map: 300,
  places: [
    { node: nodeId('n1'), log: 1_700_000_000_000_000, position: 5_000_000, readTo: 5_000_007 },
    { node: nodeId('n2'), log: 3, position: 0, readTo: 0 },
  ],
  others: [{ node: nodeId('n3'), log: 9, position: 300 }],
  ahead: [{ node: nodeId('n4'), log: 4, position: 5 }],
  mayExpire: false,
  sent: { othersSentAt: 7, recent: [{ key: 1, sentAt: 9, replica: replicaId(2), epoch: 3, counter: 4 }] },
};

function problemOf(token: Uint8Array, of = scope): string {
  try {
    tokens.decode(token, of, 'resume_token');
  } catch (error) {
    if (!(error instanceof OperationError) || error.failure.kind !== 'invalid') throw error;
    expect(error.failure).toMatchObject({ field: 'resume_token', reason: 'resume-invalid' });
    return error.failure.problem;
  }
  return 'none';
}

test('a token round-trips, even with hundreds of replicas', () => {
  expect(tokens.decode(tokens.encode(point, scope), scope, 'resume_token')).toEqual(point);
  const places = Array.from({ length: 400 }, (_, at) => ({
    node: nodeId(`node-${at}`),
    log: 2 ** 51,
    position: 2 ** 40,
    readTo: 2 ** 40,
  }));
  expect(tokens.encode({ ...point, places }, scope).length).toBeLessThan(watchTokenForm.bytesMax);
});

test('the token format is stable, and a token in another format restarts the watch', () => {
  const token = Buffer.from(tokens.encode(point, scope)).toString('hex');
  const other = tokens.encode(point, scope);
  other[0] = 1;
  new DataView(other.buffer, other.byteOffset).setUint32(
    other.length - 4,
    crc32(other.subarray(0, -4)),
    true,
  );
  expect(tokens.decode(other, scope, 'resume_token').places).toEqual([]);
  expect(token.slice(18, -8)).toBe(
    '01efbeaddeac0202026e318080f9c0c1c48203c096b10207026e3203000001026e3309ac0201026e3404050007010100000009020304',
  );
});

test('rejects a token that is corrupt or from another watch', () => {
  const token = tokens.encode(point, scope);
  expect(problemOf(token, tokens.scopeOf(text('all of c')))).toContain('a different request');
  expect(problemOf(new Uint8Array(watchTokenForm.bytesMax + 1))).toContain('16,385 bytes');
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
