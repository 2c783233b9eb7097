import { appendFileSync, cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import manifest from '../package.json' with { type: 'json' };
import { root } from './command.ts';
import { setVersion, versionEdits } from './set-version.ts';

const { version } = manifest;
const next = '987.65.43';
const read = (folder: string, path: string): string => readFileSync(join(folder, path), 'utf8');

function copyOfVersionedFiles(): string {
  const folder = mkdtempSync(join(tmpdir(), 'kindred-version-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  for (const path of versionEdits(root, next).keys()) cpSync(join(root, path), join(folder, path));
  return folder;
}

test('every place has the version in package.json', () => {
  expect([...versionEdits(root, version).keys()], `run npm run set-version -- ${version}`).toEqual([]);
});

test('changes only the version', () => {
  const folder = copyOfVersionedFiles();
  for (const path of setVersion(folder, next))
    expect(read(folder, path).replaceAll(next, version), path).toBe(read(root, path));
  expect(JSON.parse(read(folder, 'package-lock.json'))).toMatchObject({
    version: next,
    packages: { '': { version: next }, 'clients/typescript': { version: next } },
  });
  expect(setVersion(folder, next)).toEqual([]);
});

test('preserves history and third-party packages with the same number', () => {
  const folder = copyOfVersionedFiles();
  const preserved = Object.entries({
    'CHANGELOG.md': `## ${version}`,
    'README.md': `This has worked since version ${version}.`,
    'clients/go/client.go': `// Releases before ${version} ignore this field.`,
    'clients/java/pom.xml': `<artifactId>other</artifactId>\n<version>${version}</version>`,
    'clients/rust/Cargo.lock': `name = "other"\nversion = "${version}"`,
    'package-lock.json': `"node_modules/other": {\n"version": "${version}"`,
  });
  for (const [path, text] of preserved) appendFileSync(join(folder, path), text);
  setVersion(folder, next);
  for (const [path, text] of preserved) expect(read(folder, path)).toContain(text);
});

test('reports every missing place and changes nothing', () => {
  const folder = copyOfVersionedFiles();
  rmSync(join(folder, 'deploy/Dockerfile'));
  writeFileSync(join(folder, 'docs/operating/running.md'), '');
  expect(() => setVersion(folder, next)).toThrow(/Dockerfile doesn't exist\n.*running\.md doesn't contain/);
  expect(read(folder, 'package.json')).toBe(read(root, 'package.json'));
});

test.each(['', '1.2', 'v1.2.3', '1.02.3', '1.2.3-rc.1', '1.2.3 4'])('rejects the version "%s"', (invalid) => {
  expect(() => versionEdits(root, invalid)).toThrow('Pass three numbers');
});
