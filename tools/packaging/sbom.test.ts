import { expect, test } from 'vitest';
import { cargoComponents, npmComponents, pipComponents } from './dependencies.ts';
import { type Component, sbomText } from './sbom.ts';

function graphOf(components: readonly Component[]): Record<string, string[]> {
  const { dependencies } = JSON.parse(sbomText('1', components)) as {
    dependencies: { ref: string; dependsOn: string[] }[];
  };
  return Object.fromEntries(dependencies.map(({ ref, dependsOn }) => [ref, dependsOn]));
}

test('the SBOM has nested, optional and bundled npm packages, but no other dev dependencies', () => {
  const packages = {
    '': {
      name: 'server',
      version: '1',
      dependencies: { '@a/b': '2' },
      devDependencies: { native: '9', ui: '4' },
    },
    'node_modules/@a/b': { version: '2', optionalDependencies: { native: '3' } },
    'node_modules/@a/b/node_modules/native': { version: '3', peerDependencies: { '@a/b': '2' } },
    'node_modules/native': { version: '9' },
    'node_modules/ui': { version: '4' },
  };
  expect(graphOf(npmComponents(JSON.stringify({ packages }), '', ['ui']))).toEqual({
    kindred: ['pkg:npm/server@1'],
    'pkg:npm/server@1': ['pkg:npm/%40a/b@2', 'pkg:npm/ui@4'],
    'pkg:npm/%40a/b@2': ['pkg:npm/native@3'],
    'pkg:npm/native@3': ['pkg:npm/%40a/b@2'],
    'pkg:npm/ui@4': [],
  });
});

test('the SBOM lists a repeated crate once, and omits local paths', () => {
  const crates = cargoComponents(
    '0 client v1 (/home/me)|MIT|\n1 a v2|MIT/ISC|\n2 b v3||\n1 c v4||\n2 a v2|MIT/ISC| (*)\n',
  );
  expect(graphOf(crates)).toMatchObject({
    'pkg:cargo/client@1': ['pkg:cargo/a@2', 'pkg:cargo/c@4'],
    'pkg:cargo/a@2': ['pkg:cargo/b@3'],
  });
  expect(sbomText('1', crates).match(/MIT OR ISC/g)).toHaveLength(1);
  expect(sbomText('1', crates)).not.toContain('/home');
  expect(sbomText('1', crates.toReversed())).toBe(sbomText('1', crates));
});

test('the SBOM matches Python packages by their normalized names, and ignores extras', () => {
  const install = [
    { metadata: { name: 'client', version: '1', requires_dist: ['a-b~=2.0'] } },
    { metadata: { name: 'A_b', version: '2', requires_dist: ['client; extra == "all"'] } },
  ];
  expect(graphOf(pipComponents(JSON.stringify({ install })))).toEqual({
    kindred: ['pkg:pypi/client@1'],
    'pkg:pypi/client@1': ['pkg:pypi/a-b@2'],
    'pkg:pypi/a-b@2': [],
  });
});
