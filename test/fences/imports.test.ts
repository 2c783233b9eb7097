/**
 * Checks that each rule in `.dependency-cruiser.cjs` reports its planted violation and nothing else.
 *
 * @module-tag slow
 */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { root } from '../../tools/command.ts';
import {
  checkImports,
  cruiseImports,
  filesNotCruised,
  type ImportViolation,
} from '../../tools/import-fences.ts';
import { lawful, plant, type Sources } from './planted.ts';

interface Planting {
  readonly rule: string;
  readonly file: string;
  /** The import specifier as written in the file. */
  readonly imports: string;
  /** The expected target in the report. It is a pattern because some paths depend on the machine. */
  readonly reported: RegExp;
}

const plantings: readonly Planting[] = [
  { rule: 'core-does-no-io', file: 'src/core/p1.ts', imports: 'node:fs', reported: /^fs$/ },
  {
    rule: 'core-does-no-io',
    file: 'src/core/p2.ts',
    imports: 'timers/promises',
    reported: /^timers\/promises$/,
  },
  { rule: 'core-imports-no-package', file: 'src/core/p3.ts', imports: 'zod', reported: /zod/ },
  shell('core-knows-no-shell', 'src/core/p4.ts', 'storage/engine.ts'),
  shell('core-knows-no-shell', 'src/core/causality/p5.ts', 'env/env.ts'),
  { rule: 'core-does-no-io', file: 'src/watch/core/p42.ts', imports: 'node:fs', reported: /^fs$/ },
  shell('core-knows-no-shell', 'src/replica/core/p43.ts', 'replica/replica.ts'),
  shell('layers-keep-their-order', 'src/core/p44.ts', 'watch/core/log.ts'),
  shell('layers-keep-their-order', 'src/env/p6.ts', 'config/config.ts'),
  shell('layers-keep-their-order', 'src/config/p7.ts', 'storage/engine.ts'),
  shell('layers-keep-their-order', 'src/config/p8.ts', 'observe/log.ts'),
  shell('observe-stands-on-env', 'src/observe/p9.ts', 'grpc-server/server.ts'),
  shell('storage-stands-on-env', 'src/storage/p10.ts', 'grpc-server/server.ts'),
  shell('storage-stands-on-env', 'src/storage/p11.ts', 'gen/kv.ts'),
  shell('tls-stands-on-config', 'src/tls/p33.ts', 'grpc-server/server.ts'),
  shell('access-stands-on-config', 'src/access/p35.ts', 'grpc-server/server.ts'),
  shell('context-knows-no-feature', 'src/context/p60.ts', 'coordinator/reader.ts'),
  shell('http2-stands-on-env', 'src/http2/p34.ts', 'grpc-server/server.ts'),
  shell('grpc-server-stands-on-env', 'src/grpc-server/p12.ts', 'storage/engine.ts'),
  shell('grpc-server-stands-on-env', 'src/grpc-server/p13.ts', 'coordinator/reader.ts'),
  shell('http-api-only-translates', 'src/http-api/p40.ts', 'coordinator/reader.ts'),
  shell('http-api-loads-on-demand', 'src/node/p41.ts', 'http-api/routes.ts'),
  shell('peer-link-stands-on-env', 'src/peer-link/p28.ts', 'replica/replica.ts'),
  shell('services-know-no-grpc-server', 'src/coordinator/p29.ts', 'grpc-server/server.ts'),
  shell('services-know-no-handlers', 'src/replica/p30.ts', 'key-value/get.ts'),
  shell('services-know-no-handlers', 'src/watch/p45.ts', 'watch/api/service.ts'),
  shell('gen-stands-alone', 'src/gen/p14.ts', 'core/clock.ts'),
  shell('layers-keep-their-order', 'src/replica/p15.ts', 'coordinator/reader.ts'),
  shell('layers-keep-their-order', 'src/replica/p16.ts', 'repair/hints/hints.ts'),
  shell('layers-keep-their-order', 'src/membership/p17.ts', 'repair/anti-entropy/trees.ts'),
  shell('layers-keep-their-order', 'src/storage/p61.ts', 'watch/core/log.ts'),
  shell('layers-keep-their-order', 'src/key-value/p62.ts', 'watch/api/service.ts'),
  shell('layers-keep-their-order', 'src/cli/p63.ts', 'main.ts'),
  shell('every-folder-has-a-layer', 'src/node/p64.ts', 'utilities/p65.ts'),
  shell('hints-know-no-trees', 'src/repair/hints/p31.ts', 'repair/anti-entropy/trees.ts'),
  shell('trees-know-no-hints', 'src/repair/anti-entropy/p32.ts', 'repair/hints/hints.ts'),
  shell('nobody-imports-node', 'src/coordinator/p20.ts', 'node/node.ts'),
  shell('layers-keep-their-order', 'src/membership/p21.ts', 'cli/commands/serve.ts'),
  shell('layers-keep-their-order', 'src/backup/p46.ts', 'cli/commands/serve.ts'),
  {
    rule: 'sources-import-no-tests',
    file: 'src/replica/p22.ts',
    imports: '../core/tally.test.ts',
    reported: /tally[.]test[.]ts$/,
  },
  {
    rule: 'sources-import-no-dev-dependency',
    file: 'src/replica/p23.ts',
    imports: 'fast-check',
    reported: /fast-check/,
  },
  {
    rule: 'no-cycles',
    file: 'src/replica/p24.ts',
    imports: './p25.ts',
    reported: /^src\/replica\/p25[.]ts$/,
  },
  { rule: 'imports-resolve', file: 'src/replica/p26.ts', imports: './missing.ts', reported: /missing[.]ts$/ },
];

/** Returns a violation that imports `target`, a path relative to src. */
function shell(rule: string, file: string, target: string): Planting {
  const up = '../'.repeat(file.split('/').length - 2);
  return { rule, file, imports: up + target, reported: new RegExp(`^src/${target}$`) };
}

/** Returns all violations as value imports or as type-only imports. The rules apply to both. */
function planted(form: 'value' | 'type'): Sources {
  const text = form === 'value' ? 'import * as planted' : 'import type * as planted';
  const use = form === 'value' ? 'export const use: unknown = planted;' : 'export type Use = typeof planted;';
  const sources = plantings.map(({ file, imports }) => [file, `${text} from '${imports}';\n\n${use}\n`]);
  return {
    ...Object.fromEntries(sources),
    // This import closes the cycle, which is reported once.
    'src/replica/p25.ts': `${text} from './p24.ts';\n\n${use}\n`,
    'src/utilities/p65.ts': 'export const use: number = 1;\n',
  };
}

test('a valid tree passes, and every file is checked', async () => {
  await using tree = await plant(lawful);
  expect(await checkImports(tree.folder)).toMatchObject({
    kind: 'passed',
    note: expect.stringMatching(new RegExp(`^${Object.keys(lawful).length} files, `)),
  });
});

test('every rule has a planted violation', () => {
  const { forbidden } = createRequire(import.meta.url)(join(root, '.dependency-cruiser.cjs')) as {
    forbidden: readonly { readonly name: string }[];
  };
  const tested = new Set(plantings.map(({ rule }) => rule));
  expect(forbidden.map(({ name }) => name).filter((name) => !tested.has(name))).toEqual([]);
});

describe.each(['value', 'type'] as const)('planted as %s imports', (form) => {
  let violations: readonly ImportViolation[] = [];
  let output = '';

  beforeAll(async () => {
    await using tree = await plant({ ...lawful, ...planted(form) });
    ({ violations } = await cruiseImports(tree.folder));
    const outcome = await checkImports(tree.folder);
    output = outcome.kind === 'failed' ? outcome.output : '';
  });

  test.each(plantings)('$rule: $file imports $imports', ({ rule, file, reported }) => {
    const found = violations.find((violation) => violation.rule === rule && violation.from === file);
    expect(found?.to).toMatch(reported);
    expect(output).toContain(`${rule}: ${file} imports ${found?.to}\n`);
  });

  test('only planted files are reported', () => {
    const files = new Set(plantings.map(({ file }) => file));
    expect(violations.filter(({ from }) => !files.has(from))).toEqual([]);
  });
});

test('the check fails if a file was skipped', () => {
  expect(filesNotCruised(['src/a.ts', 'src/b.ts'], { files: ['src/a.ts'], dependencies: 1 })).toContain(
    'src/b.ts',
  );
  expect(filesNotCruised([], { files: [], dependencies: 0 })).toContain('0 of 0');
  expect(filesNotCruised(['src/a.ts'], { files: ['src/a.ts'], dependencies: 0 })).toContain('no imports');
  expect(filesNotCruised(['src/a.ts'], { files: ['src/a.ts'], dependencies: 1 })).toBeUndefined();
});
