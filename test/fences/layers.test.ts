/** Checks that the architecture page shows the layers that `.dependency-cruiser.cjs` enforces. */
import { readdirSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { root } from '../../tools/command.ts';

interface Rule {
  readonly name: string;
  readonly from: { readonly path: string };
  readonly to: { readonly path: string };
}

const page = readFileSync(join(root, 'docs/internals/architecture.md'), 'utf8');
const table = page.match(/^\| Layer \|.*?\n\n/ms)?.[0] ?? '';
const layers = [...table.matchAll(/`([^`]+)`/g)].map(([, folder]) => folder as string);

test('the page lists every top folder of src once', () => {
  const folders = readdirSync(join(root, 'src')).filter((name) => !/^\.|\.test\.ts$/.test(name));
  expect(layers.toSorted()).toEqual(folders.toSorted());
});

test('each folder is forbidden to import exactly the folders that the page lists before it', () => {
  const { forbidden } = createRequire(import.meta.url)(join(root, '.dependency-cruiser.cjs')) as {
    forbidden: readonly Rule[];
  };
  const rules = forbidden.filter(({ name }) => name === 'layers-keep-their-order');
  const matches = ({ path }: Rule['to'], folder: string): boolean => new RegExp(path).test(`src/${folder}/`);
  const forbiddenFor = (folder: string): string[] =>
    layers.filter((other) => rules.some(({ from, to }) => matches(from, folder) && matches(to, other)));
  expect(layers.map(forbiddenFor)).toEqual(layers.map((_, at) => layers.slice(0, at)));
});
