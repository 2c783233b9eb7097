/** @module-tag slow */

import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Status as Code, ServerError } from 'nice-grpc';
import { expect, onTestFinished, test } from 'vitest';
import { failureOf, found, useScriptedNode } from '../../../test/support/fakes/scripted-node.ts';
import { ErrorReason, WriteOutcome, WriteReport } from '../../gen/kindred/v1/types.ts';

const { node, run } = useScriptedNode();
const program = (source: string): readonly string[] => ['--', process.execPath, '--eval', source];
const taken = () => ({ applied: true, revision: 7 });
/** Runs until it is stopped. Unlike Node.js, `sleep` needs no CPU time to die of SIGTERM, so a later SIGKILL can't overtake it. */
const endless = ['--', 'sleep', '1000'];

/** Returns the path of a file that doesn't exist yet, and removes the file after the test. */
function temporaryFile(): string {
  const folder = mkdtempSync(join(tmpdir(), 'kindred-lock-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return join(folder, 'file');
}

test('acquires and renews the lock with the same access token', async () => {
  // A replayed response may be old, so the lock is renewed immediately.
  node.responses.put = () => ({ ...taken(), report: WriteReport.create({ replayed: true }) });
  node.responses.touch = () => ({ applied: true });
  await run(['lock', 'reports', '--ttl', '10m', '--token', 'kindred_secret', ...program('')]);
  expect(node.asked.tokens).toEqual(['Bearer kindred_secret', 'Bearer kindred_secret']);
});

test('uses shell exit codes for a command that is killed or cannot run', async () => {
  node.responses.put = taken;
  expect((await run(['lock', 'a', ...program('process.kill(process.pid)')])).code).toBe(143);
  const missing = await run(['lock', 'a', '--', '/no/such/program']);
  expect(missing.code).toBe(127);
  expect(missing.err).toContain('cannot run /no/such/program');
  expect(node.asked.deletes).toHaveLength(2);
});

test('waits for the lock, and names the holder on timeout', async () => {
  node.responses.put = () => ({ applied: false, revision: 7, current: found('web-3 4711') as never });
  const begunMs = performance.now();
  const late = await run(['lock', 'reports', '--wait', '500ms', ...program('')]);
  expect(late.code).toBe(1);
  expect(late.err).toContain('the lock reports is held by web-3 4711');
  expect(performance.now() - begunMs).toBeGreaterThanOrEqual(500);
  node.reset();
  node.responses.put = () => (node.asked.puts.length < 3 ? { applied: false } : taken());
  expect((await run(['lock', 'reports', '--wait', '1m', ...program('')])).code).toBe(0);
  expect(node.asked.puts).toHaveLength(3);
});

test('tells a user at a terminal once who holds the lock', async () => {
  node.responses.put = () =>
    node.asked.puts.length < 3 ? { applied: false, current: found('web-3 4711') as never } : taken();
  const { err } = await run(['lock', 'reports', ...program('')], { terminal: true });
  expect(err).toBe('waiting for the lock reports, which is held by web-3 4711\n');
});

test('says why the release fails', async () => {
  node.responses.put = () => {
    node.failure = failureOf(Code.PERMISSION_DENIED, 'shop lacks the permission delete:locks', {});
    return taken();
  };
  const { code, err } = await run(['lock', 'reports', '--ttl', '10m', '--', 'true']);
  expect(code).toBe(0);
  expect(err).toMatch(/could not be released.*delete:locks/);
});

test('--wait 0 tries once', async () => {
  node.responses.put = () => ({ applied: false });
  expect((await run(['lock', 'reports', '--wait', '0', ...program('')])).code).toBe(1);
  expect(node.asked.puts).toHaveLength(1);
});

test('explains how to pass options to the command', async () => {
  expect((await run(['lock', 'reports', 'ls', '-l'])).err).toContain('Put -- before the command');
});

test('the command is stopped when the lock is lost', async () => {
  node.responses.put = taken;
  node.responses.touch = () => ({ applied: false });
  const { code, err } = await run(['lock', 'reports', '--ttl', '4s', ...endless]);
  expect(code).toBe(143);
  expect(err).toContain('the lock was lost; stopping');
  expect(node.asked.deletes).toEqual([]);
});

test('renews a lease whose TTL is not a multiple of ten milliseconds', async () => {
  node.responses.put = taken;
  const file = temporaryFile();
  node.responses.touch = () => {
    writeFileSync(file, '');
    return { applied: true };
  };
  const untilRenewed = `setInterval(() => require('fs').existsSync(${JSON.stringify(file)}) && process.exit(), 10)`;
  const result = await run(['lock', 'a', '--ttl', '8234ms', ...program(untilRenewed)]);
  expect(result).toMatchObject({ code: 0, err: '' });
  expect(node.asked.touches.length).toBeGreaterThan(0);
});

test('a lease that is longer than any timer is not lost', async () => {
  node.responses.put = taken;
  expect(await run(['lock', 'a', '--ttl', '100d', ...program('')])).toMatchObject({ code: 0, err: '' });
  expect(node.asked.touches).toEqual([]);
});

test('losing the lock also kills child processes that ignore SIGTERM', async () => {
  node.responses.put = taken;
  const file = temporaryFile();
  node.responses.touch = () => ({ applied: !existsSync(file) });
  const stubborn = `process.on('SIGTERM', () => {}); require('fs').writeFileSync(${JSON.stringify(file)}, String(process.pid)); setInterval(() => {}, 1000)`;
  const starts = `require('child_process').spawn(process.execPath, ['--eval', ${JSON.stringify(stubborn)}]); setInterval(() => {}, 1000)`;
  await run(['lock', 'reports', '--ttl', '8s', ...program(starts)]);
  const pid = Number(readFileSync(file, 'utf8'));
  // The process may remain as a zombie until process 1 reaps it.
  const state = () => spawnSync('ps', ['-o', 'state=', '-p', String(pid)], { encoding: 'utf8' }).stdout;
  await expect.poll(state).toMatch(/^(Z|$)/);
});

test('stops the command before the lease expires if no node renews it', async () => {
  node.responses.put = taken;
  node.responses.touch = () => {
    throw new ServerError(Code.UNAVAILABLE, 'this node cannot');
  };
  const begunMs = performance.now();
  // Renewals are attempted from 30% to 80% of the TTL, which is long enough to outlast a stall of this process.
  const { code } = await run(['lock', 'reports', '--ttl', '8s', ...endless]);
  expect(code).toBe(143);
  expect(node.asked.touches.length).toBeGreaterThan(1);
  expect(performance.now() - begunMs).toBeGreaterThan(6000);
});

test('fails if the command succeeds after the lock was lost', async () => {
  node.responses.put = () => {
    node.failure = failureOf(Code.FAILED_PRECONDITION, 'written since', {
      reason: ErrorReason.ERROR_REASON_CONFLICT,
      writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
    });
    return taken();
  };
  const { code, err } = await run(['lock', 'reports', ...program('')]);
  expect(code).toBe(1);
  expect(err).toContain('the lock was lost before');
});

test('the waiter retries transient failures, and recognizes a lock that it acquired without a response', async () => {
  node.responses.put = () => {
    if (node.asked.puts.length === 1) return { applied: false };
    if (node.asked.puts.length < 4) throw new ServerError(Code.UNAVAILABLE, 'the node is restarting');
    return taken();
  };
  const { code, err } = await run(['lock', 'reports', ...program('')]);
  expect(code).toBe(0);
  expect(err.match(/still waiting for the lock reports/g)).toHaveLength(1);
  const [, lost, , last] = node.asked.puts.map(({ options }) => options);
  expect(last).toMatchObject({ requestId: lost?.requestId, retry: true });
  // The lease may have started with the first of those puts.
  expect(node.asked.touches.length).toBeGreaterThan(0);
});

test('the waiter reports the failure when --wait ends, and fails immediately if retrying cannot help', async () => {
  node.failure = failureOf(Code.UNAVAILABLE, 'no majority', {
    reason: ErrorReason.ERROR_REASON_NOT_ENOUGH_REPLICAS,
    writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
  });
  const late = await run(['lock', 'reports', '--wait', '1s', ...program('')]);
  expect([late.code, late.err]).toEqual([1, expect.stringMatching(/error: .*no majority/)]);
  node.reset();
  node.failure = failureOf(Code.PERMISSION_DENIED, 'not allowed', {
    writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
  });
  expect((await run(['lock', 'reports', ...program('')])).code).toBe(1);
  expect(node.asked.puts).toHaveLength(1);
  expect((await run(['lock', 'reports', '-e', '127.0.0.1:1', ...program('')])).code).toBe(1);
});

test('prints the command that creates the lock bucket if it is missing', async () => {
  node.failure = failureOf(Code.NOT_FOUND, 'no bucket "locks"', {
    reason: ErrorReason.ERROR_REASON_BUCKET_UNKNOWN,
    writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
  });
  const missing = await run(['lock', 'reports', ...program('')]);
  expect(missing.code).toBe(2);
  expect(missing.err).toContain('kindred bucket create locks --set');
  node.failure = failureOf(Code.INVALID_ARGUMENT, 'condition: is for others', {
    reason: ErrorReason.ERROR_REASON_INVALID_REQUEST,
    writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
    field: 'condition',
  });
  const other = await run(['lock', 'reports', '-b', 'carts', ...program('')]);
  expect(other.err).toContain('bucket carts cannot store locks');
  expect((await run(['lock', 'reports', '--ttl', '10ms', ...program('')])).err).toContain('at least 1s');
});
