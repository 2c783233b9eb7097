import { expect, test } from 'vitest';
import { checkLockfile } from './lockfile.ts';

const parent = { version: '1.0.0', optionalDependencies: { '@a/linux': '1.0.0', '@a/darwin': '1.0.0' } };

function lock(packages: Record<string, unknown>): string {
  return JSON.stringify({ packages: { '': {}, ...packages } });
}

test('accepts a lockfile with all optional packages and no registry URLs', () => {
  const text = lock({
    'node_modules/x/node_modules/a': parent,
    'node_modules/@a/linux': { version: '1.0.0' },
    'node_modules/x/node_modules/@a/darwin': { version: '1.0.0' },
  });
  expect(checkLockfile(text)).toEqual({ kind: 'passed', note: '3 packages' });
});

test('reports a missing optional package for another platform', () => {
  const text = lock({ 'node_modules/a': parent, 'node_modules/@a/linux': { version: '1.0.0' } });
  expect(checkLockfile(text)).toEqual({
    kind: 'failed',
    output: 'node_modules/a may need @a/darwin, which is not in the lockfile\n',
  });
});

test('ignores an optional package nested under another package', () => {
  const text = lock({
    'node_modules/a': { optionalDependencies: { b: '1.0.0' } },
    'node_modules/c/node_modules/b': { version: '1.0.0' },
  });
  expect(checkLockfile(text).kind).toBe('failed');
});

test('rejects a registry URL', () => {
  const text = lock({
    'node_modules/a': { version: '1.0.0', resolved: 'https://registry.example/a-1.0.0.tgz' },
  });
  expect(checkLockfile(text).kind).toBe('failed');
});

test('rejects a RocksDB binary that npm would skip under Node.js 20', () => {
  const text = lock({ 'node_modules/@harperfast/rocksdb-js-darwin-x64': { engines: { node: '>=22' } } });
  expect(checkLockfile(text)).toEqual({ kind: 'failed', output: expect.stringContaining('"engines"') });
});
