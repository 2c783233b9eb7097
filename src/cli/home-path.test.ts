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

test('~ is the home directory at the beginning of a path, and nowhere else', () => {
  const replica = (): string => '/home/ann';
  expect(expandHome('~', replica)).toBe('/home/ann');
  expect(expandHome('~/kindred', replica)).toBe('/home/ann/kindred');
  for (const path of ['/data/~', './~/kindred', '~$letter.docx', 'a~'])
    expect(expandHome(path, replica)).toBe(path);
});

test('every source of storage.path may say ~', () => {
  const file = { name: 'k.yaml', text: 'members: [{ id: n1, host: a }]\nstorage: { path: ~/kindred }\n' };
  const flags = [{ path: 'storage.path', value: '~/kindred', name: '--data' }];
  for (const sources of [{ file }, { flags }, { environment: { KINDRED_STORAGE_PATH: '~/kindred' } }]) {
    const { config } = parseConfig({ ...sources, resolvePath: resolveDataPath });
    expect(config.storage.path).toBe(join(homedir(), 'kindred'));
  }
});

test.each(['$HOME/kindred', `\${HOME}/kindred`, '$DATA', '~kindred/data'])(
  'what only a shell replaces is refused: %s',
  (path) => {
    const flags = [{ path: 'storage.path', value: path, name: '--data' }];
    expect(() => parseConfig({ flags, resolvePath: resolveDataPath })).toThrow(
      /^configuration refused:\n {2}--data: storage\.path: .*write the path in full$/i,
    );
  },
);

test('data in a folder named "~" are not left behind', () => {
  const folder = mkdtempSync(join(tmpdir(), 'kindred-home-path-'));
  folders.push(folder);
  process.chdir(folder);
  const path = '~/kindred-that-is-nowhere-else';
  mkdirSync(path, { recursive: true });
  expect(resolveDataPath(path)).toMatchObject({
    kind: 'problem',
    message: expect.stringContaining('in a folder named "~": move them'),
  });
  expect(resolveDataPath(`./${path}`)).toEqual({ kind: 'path', path: `./${path}` });
});
