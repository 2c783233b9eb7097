/** Checks that the simulator's reference is complete and that the guide's examples are accurate. */

import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import manifest from '../../package.json' with { type: 'json' };
import { root } from '../../tools/command.ts';
import { checkers } from '../checkers/all-checkers.ts';
import { planProfiles } from './plan/draw-profile.ts';
import { features } from './plan/seed-plan.ts';
import { usage } from './tool/arguments.ts';

const page = read('test/simulation/README.md');
const reference = read('test/simulation/REFERENCE.md');
const tableNames = new Set([...reference.matchAll(/^\| `([a-z-]+)` \|/gm)].map((match) => match[1]));

function read(file: string): string {
  return readFileSync(join(root, file), 'utf8');
}

/** Returns the first group of every match. Fewer than `least` matches means that the pattern is outdated. */
function namesIn(text: string, pattern: RegExp, least: number): readonly string[] {
  const names = [...text.matchAll(pattern)].map((match) => match[1] as string);
  expect(names.length).toBeGreaterThanOrEqual(least);
  return names;
}

const shapes = read('test/simulation/plan/seed-plan.ts');
const profiles = /export type ClientProfile =([^;]+);/.exec(shapes)?.[1] ?? '';

/** Checkers that need more than the client history. */
const simulatorCheckers = [
  'addresses-follow',
  'behaves-like-a-map',
  'expired-values-leave',
  'copies-stay-apart',
  'exports-are-whole',
  'backups-are-complete',
  'backups-are-whole',
  'acknowledgement-claims',
  'copies-at-heal',
  'resources-at-rest',
  'collection-is-safe',
  'no-early-expiry',
  'hint-kept-until-confirmed',
  'exchange-ends-durable',
  'failure-noticed',
  'no-false-failure',
  'residency',
  'lag-is-a-bound',
  'barrier-holds',
  'local-stays-local',
  'one-wan-copy',
  'increments-survive',
  'quota-holds',
  'readers-change-nothing',
  'disk-never-fills',
  'cache-matches-disk',
  'index-matches-records',
  'one-replica-a-machine',
  'one-cluster',
  'format-follows-upgrade',
  'watch-tells-in-time',
  'history-tells-writes',
];

test.each([
  ['checker', [...checkers.keys(), ...simulatorCheckers]],
  ['kind of fault', namesIn(shapes, /readonly kind: '([a-z-]+)'/g, 17)],
  ['profile of plans', planProfiles],
  ['feature', features],
  ['client profile', namesIn(profiles, /'([a-z-]+)'/g, 10)],
])('every %s has a table row', (_, names) => {
  expect(names.filter((name) => !tableNames.has(name))).toEqual([]);
});

const flagPattern = /(?<![\w-])(--[a-z][a-z-]+)/g;

test('shows every flag and no unknown flags', () => {
  const known = new Set(namesIn(usage, flagPattern, 20));
  const shown = new Set(namesIn(page, flagPattern, 20));
  expect([...known].filter((flag) => !shown.has(flag))).toEqual([]);
  expect([...shown].filter((flag) => !known.has(flag))).toEqual([]);
});

test('every command exists in package.json', () => {
  const scripts = namesIn(page, /npm run ([a-z:-]+)/g, 20);
  expect(scripts.filter((name) => !(name in manifest.scripts))).toEqual([]);
});

/** The commands and their documented output, in which `...` marks omitted lines. */
const examples = [...page.matchAll(/^```console\n\$ npm run simulate -- (.+)\n([\s\S]*?)^```/gm)].map(
  (match) => ({ flags: match[1] as string, lines: (match[2] as string).trimEnd().split('\n') }),
);

test('has examples', () => {
  expect(examples.length).toBeGreaterThanOrEqual(5);
});

const folder = mkdtempSync(join(tmpdir(), 'kindred-page-'));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

/** Every documented line must appear in order. Numbers are ignored, because timings change. */
test.each(examples)('$flags', { tags: 'slow' }, async ({ flags, lines }) => {
  const { output, exitCode } = await simulate(flags);
  expect(exitCode).toBe(flags.includes('--broken') ? 1 : 0);
  const reported = output.split('\n').map(withoutNumbers);
  let from = 0;
  for (const line of lines.filter((each) => each !== '...')) {
    const at = reported.indexOf(withoutNumbers(line), from);
    expect(at, `the documented line is missing: ${line}\nActual output:\n${output}`).toBeGreaterThanOrEqual(
      0,
    );
    from = at + 1;
  }
  expect(from).toBeGreaterThan(0);
});

function simulate(flags: string): Promise<{ readonly output: string; readonly exitCode: number }> {
  const inFolder = flags.split(' ').map((flag) => (/^small\./.test(flag) ? join(folder, flag) : flag));
  return new Promise((resolve) => {
    const main = join(root, 'test/simulation/tool/main.ts');
    const options = {
      cwd: root,
      env: { ...process.env, NO_COLOR: '1', INIT_CWD: root },
      maxBuffer: 64 * 1024 * 1024,
    };
    execFile(process.execPath, [main, ...inFolder], options, (error, stdout, stderr) => {
      const output = `${stdout}${stderr}`.replaceAll(join(folder, '/'), '');
      resolve({ output, exitCode: error === null ? 0 : Number(error.code) });
    });
  });
}

/** Masks numbers, hashes, IDs and keys, and collapses whitespace. */
function withoutNumbers(line: string): string {
  return line
    .replaceAll(/\b[a-z-]+\/k\d+/g, 'KEY')
    .replaceAll(/\b(?=[0-9a-f]*\d)[0-9a-f]{6,}\b/g, '#')
    .replaceAll(/\d[\d,.]*/g, '#')
    .replaceAll(/\s+/g, ' ')
    .trimEnd();
}
