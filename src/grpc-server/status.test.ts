import { readFileSync } from 'node:fs';
import { status } from '@grpc/grpc-js';
import { expect, test } from 'vitest';
import { type Failure, OperationError } from '../core/failure.ts';
import { nodeId } from '../core/identity.ts';
import { ErrorReason, WriteOutcome } from '../gen/kindred/v1/types.ts';
import { detailsTrailer, errorDetailOf } from './error-detail.ts';
import {
  type Attempt,
  grpcStatusOf,
  itemStatusOf,
  itemStatusOfError,
  pushbackTrailer,
  reasonText,
  StatusError,
} from './status.ts';
import { codeText } from './status-code.ts';

const read: Attempt = {
  kind: 'read',
  hasRequestId: false,
  isRetry: false,
  mapVersion: 3,
  encodeContext: undefined,
};
const write: Attempt = { ...read, kind: 'write' };
const writeWithId: Attempt = { ...write, hasRequestId: true };

const counts = { required: 2, alive: 3, answered: 1, failures: [] } as const;
const problem = 'it is so';

/** Every failure, with each possible outcome. The type ensures that no kind is missing. */
const failures: { readonly [K in Failure['kind']]: readonly (Failure & { readonly kind: K })[] } = {
  invalid: (
    ['invalid-request', 'context-invalid', 'resume-invalid', 'too-large', 'request-id-reused'] as const
  ).map((reason) => ({
    kind: 'invalid',
    reason,
    field: 'key.key',
    problem,
  })),
  'bucket-unknown': [{ kind: 'bucket-unknown', bucket: 'b' }],
  'not-enough-replicas': [{ kind: 'not-enough-replicas', required: 2, alive: 1 }],
  'quorum-timeout': [
    { kind: 'quorum-timeout', outcome: 'unknown', ...counts },
    { kind: 'quorum-timeout', outcome: 'not-applied', ...counts },
  ],
  'replica-failure': [
    { kind: 'replica-failure', outcome: 'unknown', ...counts },
    { kind: 'replica-failure', outcome: 'not-applied', ...counts },
  ],
  'context-not-reached': [{ kind: 'context-not-reached', ...counts }],
  conflict: [{ kind: 'conflict', record: undefined, problem }],
  'key-exists': [{ kind: 'key-exists', record: undefined, problem }],
  'type-mismatch': [{ kind: 'type-mismatch', record: undefined, problem }],
  'too-many-siblings': [{ kind: 'too-many-siblings', record: undefined, problem }],
  'bucket-full': [{ kind: 'bucket-full', bucket: 'b' }],
  overloaded: [{ kind: 'overloaded', retryAfterMs: 1500, problem }],
  draining: [{ kind: 'draining' }],
  misdirected: [{ kind: 'misdirected' }],
  'other-cluster': [{ kind: 'other-cluster', uid: '0a1b2c3d4e5f60' }],
  contention: [{ kind: 'contention' }],
  'request-forgotten': [{ kind: 'request-forgotten' }],
  'previous-forgotten': [{ kind: 'previous-forgotten' }],
  'purge-unconfirmed': [{ kind: 'purge-unconfirmed' }],
  'may-be-touched': [{ kind: 'may-be-touched' }],
  late: [{ kind: 'late' }],
  'writer-expired': [
    { kind: 'writer-expired', outcome: 'unknown' },
    { kind: 'writer-expired', outcome: 'not-applied' },
  ],
  unauthenticated: [{ kind: 'unauthenticated', problem: 'this port takes TLS only' }],
  'permission-denied': [{ kind: 'permission-denied', identity: 'alice', permission: 'write:carts' }],
  'storage-failed': [
    { kind: 'storage-failed', outcome: 'unknown', problem },
    { kind: 'storage-failed', outcome: 'not-applied', problem },
  ],
  'disk-full': [
    { kind: 'disk-full', outcome: 'unknown', problem },
    { kind: 'disk-full', outcome: 'not-applied', problem },
  ],
  expired: [
    { kind: 'expired', outcome: 'unknown' },
    { kind: 'expired', outcome: 'not-applied' },
  ],
  'retried-without-id': [{ kind: 'retried-without-id' }],
  'operation-unknown': [{ kind: 'operation-unknown', node: nodeId('n1') }],
  'operation-running': [{ kind: 'operation-running', problem }],
  'no-cluster': [{ kind: 'no-cluster', problem }],
  'time-in-doubt': [{ kind: 'time-in-doubt' }],
  'stale-map': [{ kind: 'stale-map', problem }],
  'change-rejected': [
    { kind: 'change-rejected', cause: 'request', problem },
    { kind: 'change-rejected', cause: 'state', problem },
    { kind: 'change-rejected', cause: 'unreachable', problem },
    { kind: 'change-rejected', cause: 'unreachable', problem, mayFollow: true },
  ],
};

const all: readonly Failure[] = [
  ...Object.values(failures).flat(),
  { kind: 'invalid', reason: 'too-large', field: 'record', problem },
  { kind: 'invalid', reason: 'too-large', field: 'metadata', problem },
];

test('never returns UNAVAILABLE for a write that may have been applied', () => {
  for (const failure of all) {
    for (const attempt of [write, writeWithId]) {
      const { code, detail } = itemStatusOf(failure, attempt);
      const unknown = detail?.writeOutcome === WriteOutcome.WRITE_OUTCOME_UNKNOWN;
      if (unknown) expect([status.DEADLINE_EXCEEDED, status.ABORTED], failure.kind).toContain(code);
      if ('outcome' in failure) expect(unknown).toBe(failure.outcome === 'unknown');
    }
  }
});

test('reads, unapplied writes and writes with a request ID are safe to retry', () => {
  for (const failure of all) {
    expect(itemStatusOf(failure, read).detail).toMatchObject({ safeToRetry: true, writeOutcome: 0 });
    expect(itemStatusOf(failure, writeWithId).detail?.safeToRetry).toBe(true);
    const { detail } = itemStatusOf(failure, write);
    expect(detail?.safeToRetry).toBe(detail?.writeOutcome === WriteOutcome.WRITE_OUTCOME_NOT_APPLIED);
  }
});

test('suggests GetWriteOutcome only if it can find the write', () => {
  const failure = { kind: 'quorum-timeout', outcome: 'unknown', ...counts } as const;
  expect(itemStatusOf(failure, writeWithId).message).toMatch(/the same request_id, or call GetWriteOutcome$/);
  expect(itemStatusOf({ ...failure, isIdKept: false }, writeWithId).message).toMatch(/the same request_id$/);
});

test('every failure of an automatically retried write has an unknown outcome', () => {
  const encodeContext = (): Uint8Array => Buffer.from('token');
  for (const failure of all) {
    for (const hasRequestId of [false, true]) {
      const first = itemStatusOf(failure, { ...write, encodeContext, hasRequestId });
      const retry: Attempt = { ...write, encodeContext, hasRequestId, isRetry: true };
      const item = itemStatusOf(failure, retry);
      expect([status.ABORTED, status.DEADLINE_EXCEEDED], failure.kind).toContain(item.code);
      if (failure.kind === 'change-rejected' && failure.mayFollow) {
        // This failure carries its own advice, because rewriting a key doesn't apply.
        expect(item.message).toBe(problem);
      } else if (failure.kind === 'retried-without-id')
        expect(item.message).toMatch(/Set options.request_id/);
      else if (failure.kind === 'request-forgotten') expect(item.message).toMatch(/read the key/);
      else if (failure.kind === 'previous-forgotten' || failure.kind === 'purge-unconfirmed')
        expect(item.message).toMatch(/was applied/);
      else if (failure.kind === 'writer-expired' && failure.outcome === 'unknown')
        expect(item.message).toMatch(/read the key/);
      else expect(item.message).toMatch(hasRequestId ? /the same request_id/ : /give writes a request_id/);
      const known = { writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN, safeToRetry: hasRequestId };
      // The detail still reports why this attempt failed and what the key holds.
      expect(item.detail, failure.kind).toEqual({ ...first.detail, ...known });
      // A status from another node covers only this attempt, not the first.
      const passedOn = itemStatusOfError(new StatusError(first), retry, () => 'incident');
      expect(passedOn.detail).toEqual({ ...first.detail, ...known });
      expect(itemStatusOfError(new StatusError(item), retry, () => 'incident')).toBe(item);
    }
    expect(itemStatusOf(failure, { ...read, isRetry: true })).toEqual(itemStatusOf(failure, read));
  }
});

test('an oversized record gets the same status in a batch', () => {
  for (const field of ['record', 'mutations[3].put.record']) {
    expect(itemStatusOf({ kind: 'invalid', reason: 'too-large', field, problem }, write).code).toBe(
      status.RESOURCE_EXHAUSTED,
    );
  }
});

test('the detail includes the counts, the replica failures and the context', () => {
  const encodeContext = (): Uint8Array => Buffer.from('token');
  const timeout = itemStatusOf(
    {
      kind: 'quorum-timeout',
      outcome: 'unknown',
      required: 2,
      alive: 3,
      answered: 1,
      failures: [
        { node: nodeId('n2'), reason: 'timed-out' },
        { node: nodeId('n3'), reason: 'overloaded' },
        { node: nodeId('n4'), reason: 'record-corrupt' },
        { node: nodeId('n5'), reason: 'lost' },
      ],
    },
    write,
  );
  expect(timeout.detail).toMatchObject({ required: 2, alive: 3, answered: 1, topologyEpoch: 3 });
  expect(timeout.detail?.failures.map(({ nodeId: id, reason }) => `${id} ${reasonText(reason)}`)).toEqual([
    'n2 QUORUM_TIMEOUT',
    'n3 NODE_OVERLOADED',
    'n4 STORAGE_FAILED',
    'n5 REPLICA_FAILURE',
  ]);
  for (const kind of ['conflict', 'key-exists', 'too-many-siblings'] as const) {
    const { detail } = itemStatusOf({ kind, record: undefined, problem }, { ...write, encodeContext });
    expect(detail?.context).toEqual(Buffer.from('token'));
  }
});

test('a status round-trips through the trailer', () => {
  const item = itemStatusOf({ kind: 'overloaded', retryAfterMs: 1500, problem }, write);
  const { code, details, metadata } = grpcStatusOf(item);
  expect([code, details]).toEqual([status.RESOURCE_EXHAUSTED, item.message]);
  expect(errorDetailOf(metadata.get(detailsTrailer)[0] as Buffer)).toEqual(item.detail);
  expect(metadata.get(pushbackTrailer)).toEqual(['1500']);
  expect(errorDetailOf(undefined)).toBeUndefined();
  expect(errorDetailOf(Buffer.from('not a status'))).toBeUndefined();
});

test('forbids automatic retries of permanent failures', () => {
  const pushback = (failure: Failure, attempt: Attempt): string | undefined =>
    grpcStatusOf(itemStatusOf(failure, attempt)).metadata.get(pushbackTrailer)[0] as string | undefined;
  const forbidden = (attempt: Attempt): string[] => [
    ...new Set(all.filter((failure) => pushback(failure, attempt) === '-1').map(({ kind }) => kind)),
  ];
  const always = [
    'invalid',
    'bucket-unknown',
    'bucket-full',
    'operation-unknown',
    'operation-running',
    'change-rejected',
  ];
  const byKey = ['conflict', 'key-exists', 'type-mismatch', 'too-many-siblings'];
  const byCaller = ['unauthenticated', 'permission-denied'];
  expect(new Set(forbidden(read))).toEqual(new Set([...always, ...byKey, ...byCaller]));
  expect(new Set(forbidden(writeWithId))).toEqual(new Set([...always, ...byKey, ...byCaller]));
  // An earlier attempt may have written the version that this attempt ran into.
  expect(new Set(forbidden({ ...writeWithId, isRetry: true }))).toEqual(new Set(always));
  expect(pushback({ kind: 'retried-without-id' }, { ...write, isRetry: true })).toBe('-1');
  expect(pushback({ kind: 'quorum-timeout', outcome: 'unknown', ...counts }, write)).toBe('-1');
});

test('a lone surrogate does not corrupt the status', () => {
  const { details } = grpcStatusOf({ code: 3, message: 'a \ud800 b', detail: undefined });
  expect(() => encodeURI(details)).not.toThrow();
});

test('an unexpected error becomes INTERNAL and exposes only its incident ID', () => {
  const seen: unknown[] = [];
  const report = (error: unknown): string => {
    seen.push(error);
    return '1a2b';
  };
  const bug = new Error('password');
  const item = itemStatusOfError(bug, write, report);
  expect(item.code).toBe(status.INTERNAL);
  expect(item.message).toContain('1a2b');
  expect(item.message).not.toContain('password');
  expect(item.detail).toMatchObject({ writeOutcome: 2, safeToRetry: false });
  expect(itemStatusOfError(bug, read, report).detail).toMatchObject({
    writeOutcome: 0,
    safeToRetry: true,
  });
  expect(seen).toEqual([bug, bug]);
  expect(itemStatusOfError(new OperationError({ kind: 'draining' }), read, report).code).toBe(14);
  expect(itemStatusOfError(new StatusError(item), read, report)).toBe(item);
  expect(seen).toHaveLength(2);
});

/** Formats a row of the table in `docs/reference/errors.md`: the code, the reason and the write outcome. */
function rowsOf(failure: Failure): string {
  const { code, detail } = itemStatusOf(failure, write);
  const outcome = detail?.writeOutcome === WriteOutcome.WRITE_OUTCOME_UNKNOWN ? 'UNKNOWN' : 'NOT_APPLIED';
  return `${codeText(code)} | ${reasonText(detail?.reason ?? 0) || '-'} | ${outcome}`;
}

test('docs/reference/errors.md matches every failure and lists every reason', () => {
  const page = readFileSync(new URL('../../docs/reference/errors.md', import.meta.url), 'utf8');
  const cells = page
    .split('\n')
    .filter((line) => line.startsWith('| ') && line.split('|').length === 7)
    .map((line) => line.split('|').map((cell) => cell.trim()))
    .filter((row) => row[2] !== 'Code');
  const documented = cells.map((row) => row.slice(2, 5).join(' | '));
  // A bug and the HTTP API's status 503 have no `Failure`.
  const inCode = all.map(rowsOf).concat('INTERNAL | - | UNKNOWN', 'UNAVAILABLE | NOT_READY | NOT_APPLIED');
  expect(new Set(documented)).toEqual(new Set(inCode));
  const reasons = Object.values(ErrorReason).filter((value) => value > 0);
  expect(new Set(cells.map((row) => row[3]).filter((reason) => reason !== '-'))).toEqual(
    new Set(reasons.map((reason) => reasonText(reason))),
  );
});
