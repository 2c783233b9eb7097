import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { silentLogger } from '../observe/log.ts';
import { AuditLog } from './audit-log.ts';

test('rate-limits rejections and counts the omitted ones', () => {
  const folder = mkdtempSync(join(tmpdir(), 'kindred-audit-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'audit.jsonl');
  const env = new FakeEnv();
  const audit = new AuditLog({ env, log: silentLogger() }, { path, node: 'n1', writes: false });
  const rejected = {
    event: 'refused',
    identity: 'a',
    address: '::1',
    permission: 'read:*',
    problem: 'x',
  } as const;
  for (let count = 0; count < 250; count++) audit.record(rejected);
  env.advance(1_000);
  audit.record(rejected);
  audit.stop();
  expect(() => audit.stop()).not.toThrow();
  const lines = readFileSync(path, 'utf8').trim().split('\n');
  expect(lines).toHaveLength(102);
  expect(JSON.parse(lines[0] as string)).toEqual({ time: expect.any(String), node: 'n1', ...rejected });
  expect(JSON.parse(lines[100] as string)).toMatchObject({ event: 'refused', leftOut: 150 });
  if (process.platform !== 'win32') expect(statSync(path).mode & 0o777).toBe(0o600);
});

test('rate-limits rejected writes, but logs every executed write', () => {
  const folder = mkdtempSync(join(tmpdir(), 'kindred-audit-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'audit.jsonl');
  const audit = new AuditLog({ env: new FakeEnv(), log: silentLogger() }, { path, node: 'n1', writes: true });
  const write = {
    event: 'write',
    method: 'Put',
    identity: 'a',
    bucket: 'default',
    key: 'k',
    outcome: 'unknown',
  } as const;
  for (const code of ['OK', 'PERMISSION_DENIED', 'ABORTED'])
    for (let count = 0; count < 150; count++) audit.record({ ...write, code });
  audit.stop();
  const codes = readFileSync(path, 'utf8').match(/"code":"\w+"/g) ?? [];
  expect(codes.filter((code) => code.includes('PERMISSION_DENIED'))).toHaveLength(100);
  expect(codes).toHaveLength(400);
});

test('logs an administrative call of any size, and never the secret of a token', () => {
  const folder = mkdtempSync(join(tmpdir(), 'kindred-audit-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'audit.jsonl');
  const audit = new AuditLog(
    { env: new FakeEnv(), log: silentLogger() },
    { path, node: 'n1', writes: false },
  );
  const call = { event: 'administration', method: 'ChangeAccess', identity: 'a', outcome: 'done' } as const;
  audit.record({ ...call, request: { name: 'x'.repeat(2_000_000) } });
  audit.record({ ...call, request: { name: `kindred_0123456789ab_${'s'.repeat(43)}` } });
  audit.stop();
  const lines = readFileSync(path, 'utf8').trim().split('\n');
  expect(lines.map((line) => JSON.parse(line))).toMatchObject([
    { ...call, request: expect.stringMatching(/^{"name":"x+\.\.\.$/) },
    { ...call, request: { name: 'kindred_0123456789ab_...' } },
  ]);
});

test('escapes the characters that a terminal would interpret', () => {
  const folder = mkdtempSync(join(tmpdir(), 'kindred-audit-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'audit.jsonl');
  const audit = new AuditLog(
    { env: new FakeEnv(), log: silentLogger() },
    { path, node: 'n1', writes: false },
  );
  const problem = 'a\u009b2J\u202eb';
  audit.record({ event: 'refused', identity: '', address: '', permission: '', problem });
  audit.stop();
  const text = readFileSync(path, 'utf8');
  expect(text).toMatch(/^[ -~]+\n$/);
  expect(JSON.parse(text)).toMatchObject({ problem });
});
