/** Makes the calls in `call.ts` through the `kindred` command of this checkout. Only `notify` leaves the command's start out of its time. */

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { promisify } from 'node:util';
import { root } from '../../tools/command.ts';
import { endWithThisProcess } from '../targets/child-processes.ts';
import type { Implementations, Work } from './call.ts';
import { put, scan } from './http.ts';
import { transactionOf, valueBytesIn } from './json.ts';

interface Target {
  readonly endpoints: string;
  /** A node's HTTP API, through which a call acts while its command is running. */
  readonly origin: string;
}

/** The members of all the documents that the calls read. */
interface Printed {
  readonly applied: boolean;
  readonly revisions: readonly unknown[];
  readonly imported: number;
  readonly outcome: string;
  readonly restored: number;
  readonly synced: boolean;
  readonly changes: readonly unknown[];
}

/** The members of a CRDT, as `update` and `get` print it. */
interface Merged {
  readonly count: string;
  readonly fields: readonly [Merged];
  readonly set: readonly unknown[];
}

type Words = readonly [command: string, ...args: string[]];

function start({ bucket }: Work, { endpoints }: Target, [command, ...args]: Words) {
  const words = [join(root, 'bin/kindred.js'), command, '-e', endpoints, '-b', bucket, ...args];
  const running = promisify(execFile)(process.execPath, words, { maxBuffer: 2 ** 30, encoding: 'buffer' });
  endWithThisProcess(running.child);
  return running;
}

async function output(
  work: Work,
  target: Target,
  words: Words,
  input: string | Buffer = '',
): Promise<Buffer> {
  const running = start(work, target, words);
  running.child.stdin?.end(input);
  return (await running).stdout;
}

async function lines(...command: Parameters<typeof output>): Promise<string[]> {
  return String(await output(...command))
    .split('\n')
    .slice(0, -1);
}

async function json<Document = Printed>(
  work: Work,
  target: Target,
  words: Words,
  input?: string | Buffer,
): Promise<Document> {
  return JSON.parse(String(await output(work, target, [...words, '--json'], input)));
}

async function write(work: Work, target: Target, words: Words): Promise<number> {
  return Number((await json(work, target, words, work.value)).applied);
}

async function update(work: Work, target: Target, ...options: string[]): Promise<Merged> {
  return (await json<{ value: Merged }>(work, target, ['update', work.key, ...options])).value;
}

/** Passes each line of a running command to `read`, until that returns a result. */
async function firstResult(
  running: ReturnType<typeof start>,
  read: (line: string) => Promise<number | undefined>,
): Promise<number> {
  const reading = async (): Promise<number> => {
    for await (const line of createInterface({ input: running.child.stdout as Readable })) {
      const result = await read(line);
      if (result !== undefined) return result;
    }
    return await running.then(() => 0);
  };
  return await Promise.race([reading(), running.then(() => 0)]);
}

async function watch(
  work: Work,
  target: Target,
  options: string[],
  read: (message: Printed) => Promise<number | undefined>,
): Promise<number> {
  const running = start(work, target, ['watch', '--prefix', work.prefix, '--json', ...options]);
  try {
    return await firstResult(running, (line) => read(JSON.parse(line)));
  } finally {
    running.child.kill('SIGKILL');
  }
}

async function countRows(work: Work, target: Target, ...options: string[]): Promise<number> {
  const limit = work.number === 0 ? [] : ['--limit', String(work.number)];
  return (await lines(work, target, ['scan', '--prefix', work.prefix, ...options, ...limit])).length;
}

async function printedNumber(work: Work, target: Target, command: string): Promise<number> {
  return Number.parseInt(String(await output(work, target, [command, '--prefix', work.prefix])), 10);
}

/** Returns text of the same size, for an argument or a text file. */
function textOf(value: Buffer): string {
  return value.toString('base64url').slice(0, value.length);
}

export const cliCalls: Implementations<Target> = {
  get: async (work, target) => (await output(work, target, ['get', work.key])).length,
  put: (work, target) => write(work, target, ['put', work.key, '-']),
  delete: (work, target) => write(work, target, ['delete', work.key]),
  take: async (work, target) =>
    (await output(work, target, ['delete', work.key, '--return-previous'])).length,
  touch: (work, target) => write(work, target, ['touch', work.key, '--ttl', '24h']),
  'put-if-absent': (work, target) => write(work, target, ['put', work.key, '-', '--if-absent']),
  'compare-and-set': (work, target) =>
    write(work, target, ['put', work.key, '-', '--if-revision', String(work.number)]),
  'get-together': async (work, target) =>
    valueBytesIn(await json(work, target, ['transact'], JSON.stringify({ get: work.keys() }))),
  transact: async (work, target) =>
    (await json(work, target, ['transact'], transactionOf(work))).revisions.length,
  async import(work, target) {
    const rows = work.entries().map(([key, value]) => `${JSON.stringify({ key, value: textOf(value) })}\n`);
    const file = Buffer.from(rows.join(''));
    work.restartClock();
    return (await json(work, target, ['import', '--format', 'jsonl'], file)).imported;
  },
  add: async (work, target) => Number((await update(work, target, '--count', '1')).count),
  'add-field': async (work, target) =>
    Number((await update(work, target, '--field', '0', '--count', '1')).fields[0].count),
  'add-members': (work, target) =>
    update(work, target, ...work.members().map((each) => `--add=${each}`)).then(() => work.number),
  members: async (work, target) =>
    (await json<{ versions: [{ merged: Merged }] }>(work, target, ['get', work.key])).versions[0].merged.set
      .length,
  assign: (work, target) => update(work, target, `--assign=${textOf(work.value)}`).then(() => 1),
  async lock(work, target) {
    const attached = work.entries().map(([key, value]) => `--attach=${key}=${textOf(value)}`);
    // The command holds the lock until its input ends.
    const running = start(work, target, ['lock', work.prefix, ...attached, '--', 'sh', '-c', 'echo; cat']);
    const held = await firstResult(running, () => scan(work, target.origin, {})).finally(() =>
      running.child.stdin?.end(),
    );
    await running;
    return held;
  },
  watch(work, target) {
    let keys = 0;
    return watch(work, target, ['--include-current'], async ({ changes, synced }) => {
      keys += changes.length;
      return synced ? keys : undefined;
    });
  },
  notify: (work, target) =>
    watch(work, target, [], async ({ changes, synced }) => {
      if (changes.length > 0) return valueBytesIn(changes);
      if (synced) {
        work.restartClock();
        await put(work, target.origin);
      }
      return undefined;
    }),
  async list(work, target) {
    const rows = await lines(work, target, ['scan', '--prefix', work.prefix, '--values', '--json']);
    return valueBytesIn(rows.map((row) => JSON.parse(row)));
  },
  keys: (work, target) => countRows(work, target),
  values: (work, target) => countRows(work, target, '--values'),
  folders: async (work, target) => (await lines(work, target, ['ls', work.prefix])).length,
  count: (work, target) => printedNumber(work, target, 'count'),
  'delete-prefix': (work, target) => printedNumber(work, target, 'delete'),
  // The first and the last line describe the export.
  export: async (work, target) => (await lines(work, target, ['export', '--prefix', work.prefix])).length - 2,
  history: async (work, target) => valueBytesIn(await json(work, target, ['history', work.key])),
  'get-at': async (work, target) =>
    (await output(work, target, ['get', work.key, '--at', String(work.number)])).length,
  revert: async (work, target) =>
    Number((await json(work, target, ['revert', work.key])).outcome === 'restored'),
  async 'revert-prefix'(work, target) {
    const range = ['--prefix', work.prefix, '--to', new Date(work.number).toISOString()];
    const printed = await lines(work, target, ['revert', ...range, '--confirm', work.bucket, '--json']);
    return (JSON.parse(printed.at(-1) as string) as Printed).restored;
  },
};
