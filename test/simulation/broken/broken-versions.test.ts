import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { stripTypeScriptTypes } from 'node:module';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { root } from '../../../tools/command.ts';
import { allBrokenVersions, brokenVersionOf } from './all-broken-versions.ts';
import { type BrokenVersion, filesOf, patchedSource } from './broken-version.ts';

const run = promisify(execFile);

const sourceOf = (file: string): string => readFileSync(join(root, file), 'utf8');

test.for(allBrokenVersions)('$name applies to the current source', (version) => {
  for (const file of filesOf(version)) {
    expect(file).toMatch(/^src\/.*\.ts$/);
    const source = sourceOf(file);
    const patched = patchedSource(version, file, source);
    expect(stripTypeScriptTypes(patched)).not.toBe(stripTypeScriptTypes(source));
  }
  expect(version.name).toMatch(/^[a-z]+(-[a-z]+)+$/);
  if (version.caughtBy !== undefined) expect(sourceOf(version.caughtBy)).toContain('vitest');
});

test('names are unique', () => {
  const names = allBrokenVersions.map(({ name }) => name);
  expect(new Set(names).size).toBe(names.length);
});

test('rejects an unknown name and lists the valid ones', () => {
  expect(() => brokenVersionOf('no-such-bug')).toThrow(
    /\n {2}dots-reused-after-forgetting\n[\s\S]*"no-such-bug"$/,
  );
});

test('a patch that does not apply names the bug to update', () => {
  const file = 'src/a.ts';
  const version: BrokenVersion = {
    name: 'a-bug',
    bug: '',
    repeats: '',
    patches: [{ file, was: 'x', becomes: 'y' }],
  };
  expect(() => patchedSource(version, file, 'a')).toThrow(
    /a-bug no longer applies: update it.*occurs 0 times in src\/a.ts/,
  );
  expect(() => patchedSource(version, file, 'x x')).toThrow(/occurs 2 times/);
  expect(patchedSource(version, file, 'a x')).toBe('a y');
  expect(patchedSource(version, 'src/b.ts', 'x x')).toBe('x x');
});

/** Prints the counters of the join of two vector clocks. */
const joinScript = `
  const { joinClocks } = await import('./src/core/causality/clocks.ts');
  const dot = (replica, counter) => ({ replica, epoch: 1, counter });
  console.log(joinClocks([dot(1, 1), dot(2, 2)], [dot(1, 2), dot(2, 1)]).map(({ counter }) => counter).join());
`;

async function output(script: string, ...flags: string[]): Promise<string> {
  const { stdout } = await run(process.execPath, [...flags, '--input-type=module', '--eval', script], {
    cwd: root,
  });
  return stdout.trim();
}

test('a preloaded bug affects only its own process', { tags: 'gate' }, async () => {
  const preload = './test/simulation/broken/register.ts?version=counter-of-both-joined-low';
  expect(await output(joinScript, '--import', preload)).toBe('1,2');
  expect(await output(joinScript)).toBe('2,2');
});

test('a bug is applied before the simulation is imported, and tracks which of its files were loaded', {
  tags: 'gate',
}, async () => {
  const script = `
    const { applyBrokenVersion } = await import('./test/simulation/broken/register.ts');
    const applied = applyBrokenVersion('retry-counts-twice');
    console.log(applied.notLoaded().join());
    await import('./src/core/causality/request-history.ts');
    console.log(applied.notLoaded().join());
    await import('./src/node/node.ts');
    console.log(applied.notLoaded().join());
  `;
  const [first, second, third = ''] = (await output(script)).split('\n');
  expect(first).toBe('src/core/causality/coordinated-write.ts,src/core/causality/request-history.ts');
  expect(second).toBe('src/core/causality/coordinated-write.ts');
  expect(third).toBe('');
});
