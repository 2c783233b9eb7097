import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, expect, test } from 'vitest';
import { parseConfig } from '../config/parse-config.ts';
import { expandHome, resolveDataPath } from './home-path.ts';

const workingDirectory = process.cwd();
const folders: string[] = [];
afterEach(() => {
  process.chdir(workingDirectory);
  for (const folder of folders.splice(0)) rmSync(folder, { recursive: true });
});

test('expands ~ only at the start of a path', () => {
  const home = (): string => '/home/ann';
  expect(expandHome('~', home)).toBe('/home/ann');
  expect(expandHome('~/kindred', home)).toBe('/home/ann/kindred');
  for (const path of ['/data/~', './~/kindred', '~$letter.docx', 'a~'])
    expect(expandHome(path, home)).toBe(path);
});

test('expands ~ in every source of storage.path', () => {
  const file = { name: 'k.yaml', text: 'members: [{ id: n1, host: a }]\nstorage: { path: ~/kindred }\n' };
  const flags = [{ path: 'storage.path', value: '~/kindred', name: '--data' }];
  for (const sources of [{ file }, { flags }, { environment: { KINDRED_STORAGE_PATH: '~/kindred' } }]) {
    const { config } = parseConfig({ ...sources, resolvePath: resolveDataPath });
    expect(config.storage.path).toBe(join(homedir(), 'kindred'));
  }
});

test.each(['$HOME/kindred', `\${HOME}/kindred`, '$DATA', '~kindred/data'])(
  'rejects syntax that only a shell expands: %s',
  (path) => {
    const flags = [{ path: 'storage.path', value: path, name: '--data' }];
    expect(() => parseConfig({ flags, resolvePath: resolveDataPath })).toThrow(
      /^invalid configuration:\n {2}--data: storage\.path: .*use the full path$/i,
    );
  },
);

test('does not abandon data in a directory named "~"', () => {
  const folder = mkdtempSync(join(tmpdir(), 'kindred-home-path-'));
  folders.push(folder);
  process.chdir(folder);
  const path = '~/kindred-that-is-nowhere-else';
  mkdirSync(path, { recursive: true });
  expect(resolveDataPath(path)).toMatchObject({
    kind: 'problem',
    message: expect.stringContaining('in a directory named "~": move the data'),
  });
  expect(resolveDataPath(`./${path}`)).toEqual({ kind: 'path', path: `./${path}` });
});
