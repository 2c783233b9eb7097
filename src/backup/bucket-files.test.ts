import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { partial } from '../../test/support/fakes/partial.ts';
import { ExportedRecord, ExportProof } from '../gen/kindred/v1/export.ts';
import type { ClusterClient } from '../toolkit/client/client.ts';
import { CallFailure } from '../toolkit/client/failure.ts';
import { WorkDirectory } from '../toolkit/work-directory.ts';
import { type BackupBucket, backupProblems } from './backup-folder.ts';
import { saveBucket } from './bucket-files.ts';
import type { ExportedPart } from './export-stream.ts';
import { fileLines } from './line-reader.ts';
import { recordsOf } from './record-lines.ts';

/** A message of an export, a failure of its call, or Ctrl-C. */
type Event = Partial<ExportedPart> | 'denied' | 'interrupt';

const proven = { done: true, hadTransactions: true, proof: ExportProof.create({ proven: true }) };
const unproven = { ...proven, proof: { proven: false, reason: 'node n2 restarted', retryable: true } };

/** Encodes records that are written as `key=value`, or as `key` if the key is absent. */
function encoded(text: string): Uint8Array[] {
  return text.split(' ').map((record) => {
    const [name = '', value] = record.split('=');
    const versions =
      value === undefined
        ? []
        : [{ version: { body: { $case: 'value', value: { data: Buffer.from(value) } } } as const }];
    return ExportedRecord.encode(
      ExportedRecord.create({ key: { bucket: 'bank', key: Buffer.from(name) }, versions }),
    ).finish();
  });
}

const records = (text: string): Event => ({ records: encoded(text) });
const corrections = (text: string): Event => ({ corrections: encoded(text) });

/** Saves a bucket from these calls. Each message with records ends a file. */
async function save(...calls: (readonly Event[])[]) {
  const parent = await mkdtemp(join(tmpdir(), 'kindred-bucket-'));
  onTestFinished(() => rm(parent, { recursive: true }));
  const interrupt = new AbortController();
  async function* stream(): AsyncGenerator<ExportedPart> {
    for (const event of calls.shift() ?? ['denied']) {
      if (event === 'denied')
        throw Object.create(CallFailure.prototype, {
          code: { value: 'PERMISSION_DENIED' },
          message: { value: 'denied' },
        });
      if (event === 'interrupt') return interrupt.abort();
      yield {
        records: [],
        corrections: [],
        resumeToken: Uint8Array.of(1),
        progress: 0,
        done: false,
        proof: undefined,
        ...event,
      };
    }
  }
  const client = partial<ClusterClient>({
    candidates: () => ['n1'],
    beginStream: () => undefined,
    withTimeouts: () => ({ stream, close: () => {} }) as unknown as ClusterClient,
  });
  const notes: string[] = [];
  let bucket: BackupBucket = { name: 'bank', files: [], resumeToken: '', isDone: false };
  const record = async (saved: BackupBucket): Promise<void> => {
    expect(await backupProblems(parent, [saved], () => {})).toEqual([]);
    bucket = saved;
  };
  const options = {
    signal: interrupt.signal,
    note: (text: string) => void notes.push(text),
    onProgress: () => {},
    clock: { now: () => new Date(0).toISOString() },
    fileBytes: 1,
  };
  const { failure } = await WorkDirectory.use({ parent, subject: 'backup', takenOver: '' }, (work) =>
    saveBucket(
      {
        ...options,
        client,
        work,
        record,
        cluster: 'shop',
        isLinearizable: true,
        mapVersion: 1,
        waitsForFirst: false,
        mayWait: false,
      },
      bucket,
    ),
  );
  expect(calls).toEqual([]);
  const names = bucket.files.map(({ name }) => name);
  expect((await readdir(parent)).sort()).toEqual(names);
  const saved: string[] = [];
  for await (const { text } of recordsOf(
    names.map((name) => ({ name, lines: fileLines(join(parent, name)) })),
  )) {
    const { key, versions } = JSON.parse(text);
    saved.push(`${atob(key.key)}=${atob(versions[0].version.value.data)}`);
  }
  return {
    saved: saved.join(' '),
    isDone: bucket.isDone,
    isWhole: bucket.isWhole,
    notes,
    failure: failure?.message,
  };
}

test('applies the last correction of each key, also to files that are already finished', async () => {
  const call = [
    records('a=1 b=1'),
    records('c=1 cc=1'),
    corrections('a=2 c d=2 e=2 f'),
    corrections('a=3 e'),
    proven,
  ];
  expect(await save(call)).toEqual({ saved: 'a=3 b=1 cc=1 d=2', isDone: true, isWhole: true, notes: [] });
});

test('replaces an unproven copy with a second one', async () => {
  const first = [records('a=1'), records('b=1'), records('c=1'), corrections('z=1'), unproven];
  const { notes, ...result } = await save(first, [records('a=2'), corrections('b=2'), proven]);
  expect(result).toEqual({ saved: 'a=2 b=2', isDone: true, isWhole: true });
  expect(notes).toEqual([expect.stringMatching(/saved again.*node n2 restarted/)]);
});

test.for<[string, Event[][], string]>([
  [
    'two exports lack a proof',
    [
      [records('a=1'), unproven],
      [records('a=2'), unproven],
    ],
    'node n2 restarted',
  ],
  ['the node sends no proof', [[records('a=1'), records('b=1'), { done: true }]], 'no proof'],
])('fails and keeps nothing if %s', async ([, calls, reason]) => {
  expect(await save(...calls)).toMatchObject({
    saved: '',
    isDone: false,
    failure: expect.stringContaining(reason),
  });
});

test.for<Event>(['denied', 'interrupt'])(
  'the bucket is unfinished if the second export ends: %s',
  async (end) => {
    const result = await save([records('a=1'), unproven], [records('a=2'), end]);
    expect(result).toMatchObject({ saved: 'a=2', isDone: false });
  },
);

test('a bucket without transactions needs no proof', async () => {
  expect(await save([records('a=1'), { ...unproven, hadTransactions: false }])).toEqual({
    saved: 'a=1',
    isDone: true,
    notes: [],
  });
});
