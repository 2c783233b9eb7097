/**
 * Tests an engine against real disk faults: a full file system, and an fsync that fails once. No write may be acknowledged after
 * the fault, and every write acknowledged before it must survive a reopen.
 */

import { execFile, spawn } from 'node:child_process';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { systemEnv } from '../../../src/env/system-env.ts';
import { RecordStore } from '../../../src/storage/stores/record-store.ts';
import { type DiskEngine, openDiskEngine } from './disk-engines.ts';
import { keyOf, recordOf, type WriterReport, writerPartition } from './faulty-disk-writer.ts';

const run = promisify(execFile);
const writer = join(import.meta.dirname, 'faulty-disk-writer.ts');

export function writeFaultTests({ name, hasSyncedWrites }: DiskEngine): void {
  test('a full disk stops acknowledgments and loses no acknowledged write', async (context) => {
    const path = await mkdtemp(join(tmpdir(), 'kindred-full-disk-'));
    try {
      const mounted = await run('mount', ['-t', 'tmpfs', '-o', 'size=8m', 'tmpfs', path]).then(
        () => true,
        () => false,
      );
      if (!mounted) return context.skip('mounting a tmpfs is not allowed here');
      try {
        const data = join(path, 'data');
        await mkdir(data);
        const outcome = await runWriter([process.execPath, writer, name, data]);
        expectFailStop(outcome, 'disk-full', 'Free up disk space');
        await run('mount', ['-o', 'remount,size=64m', path]);
        await expectAcknowledged(name, data, outcome.acknowledged);
      } finally {
        await run('umount', [path]);
      }
    } finally {
      await rm(path, { recursive: true, force: true });
    }
  });

  const faults = [{ what: 'fsync', calls: 'fsync,fdatasync,msync' }];
  if (hasSyncedWrites === true) faults.push({ what: 'synced write', calls: 'pwrite64' });
  test.for(faults)(
    'a single $what failure stops acknowledgments and loses no acknowledged write',
    async ({ calls }, context) => {
      const traceable = await run('strace', ['-o', '/dev/null', 'true']).then(
        () => true,
        () => false,
      );
      if (!traceable) return context.skip('strace is not installed or not permitted here');
      const path = await mkdtemp(join(tmpdir(), 'kindred-fsync-'));
      try {
        // The count is per thread, and opening the store uses fewer calls. Only this call fails, so a retry would falsely report
        // success.
        const inject = `inject=${calls}:error=EIO:when=60`;
        const strace = ['strace', '-f', '-qq', '-o', '/dev/null', '-e', `trace=${calls}`, '-e', inject];
        const outcome = await runWriter([...strace, process.execPath, writer, name, path]);
        expectFailStop(outcome, 'io-error', 'Check the disk');
        await expectAcknowledged(name, path, outcome.acknowledged);
      } finally {
        await rm(path, { recursive: true, force: true });
      }
    },
  );
}

interface WriterOutcome {
  readonly acknowledged: readonly number[];
  readonly reports: readonly WriterReport[];
  readonly exitCode: number | null;
}

async function runWriter(command: readonly string[]): Promise<WriterOutcome> {
  const [program, ...args] = command;
  const child = spawn(program as string, args, { stdio: ['ignore', 'pipe', 'pipe'] });
  const reports: WriterReport[] = [];
  let complaints = '';
  child.stderr.on('data', (chunk: Buffer) => {
    complaints += chunk;
  });
  const exited = new Promise<number | null>((resolve, reject) => {
    child.once('exit', resolve);
    child.once('error', reject);
  });
  for await (const line of createInterface({ input: child.stdout })) {
    // The LMDB binding also prints its own errors to stdout.
    if (line.startsWith('{"kind"')) reports.push(JSON.parse(line) as WriterReport);
  }
  const exitCode = await exited;
  expect(reports.length, complaints).toBeGreaterThan(0);
  const acknowledged = reports.flatMap((report) => (report.kind === 'acknowledged' ? [report.number] : []));
  return { acknowledged, reports, exitCode };
}

function expectFailStop(
  { acknowledged, reports, exitCode }: WriterOutcome,
  code: string,
  advice: string,
): void {
  expect(acknowledged.length).toBeGreaterThan(20);
  // Every acknowledgment precedes the failure, and the 50 later writes and reads are all rejected.
  expect(reports.slice(acknowledged.length)).toEqual([
    { kind: 'failed', code, message: expect.stringContaining(advice) },
    { kind: 'after', acknowledged: 0, rejectedWithTheSame: 50, reads: 0 },
  ]);
  expect(reports.slice(0, acknowledged.length).every((report) => report.kind === 'acknowledged')).toBe(true);
  expect(exitCode).toBe(74);
}

async function expectAcknowledged(
  name: string,
  path: string,
  acknowledged: readonly number[],
): Promise<void> {
  const engine = await openDiskEngine(name, path);
  try {
    const store = new RecordStore({ engine, crc32, env: systemEnv() });
    for (const number of acknowledged) {
      const read = store.read(writerPartition, keyOf(number));
      expect(read.kind).toBe('found');
      if (read.kind === 'found') expect(Buffer.compare(read.record, recordOf(number))).toBe(0);
    }
    const next = 1_000_000;
    await store.write(writerPartition, keyOf(next), recordOf(next), { sync: true });
    expect(store.read(writerPartition, keyOf(next)).kind).toBe('found');
  } finally {
    await engine.close();
  }
}
