import { expect, test } from 'vitest';
import { callerOf } from './caller.ts';
import { nodeNameProblem } from './node-name.ts';

const own = 'kindred://{cluster}/node/{id}';

test.each([
  ['URI:kindred://shop/node/n1', own, 'n1', true],
  ['URI:kindred://shop/node/n1', own, undefined, true],
  ['URI:kindred://shop/node/n1', own, 'n2', false],
  ['URI:kindred://shop/node/n11', own, 'n1', false],
  ['URI:kindred://shop/client/n1', own, undefined, false],
  ['URI:kindred://other/node/n1', own, 'n1', false],
  ['DNS:n1.db.example.com', '{id}.db.example.com', 'n1', true],
  ['DNS:n1xdb.example.com', '{id}.db.example.com', 'n1', false],
  ['DNS:*.db.example.com', '{id}.db.example.com', 'n1', true],
  ['DNS:*.db.example.com', '{id}.db.example.com', undefined, true],
  ['DNS:*.example.com', '{id}.db.example.com', 'n1', false],
  ['DNS:n1', '{id}', 'n1', true],
  ['', own, undefined, false],
  // A name with a comma is one name.
  ['DNS:"x, URI:kindred://shop/node/n1"', own, 'n1', false],
])('%s for %s and %s: %s', (names, template, id, accepted) => {
  const problem = nodeNameProblem(callerOf('', names), id, { template, cluster: 'shop' });
  expect(problem === undefined).toBe(accepted);
});

test('a joining node accepts any cluster name from its CA', () => {
  const names = { template: own, cluster: undefined };
  expect(nodeNameProblem(callerOf('', 'URI:kindred://shop/node/n1'), undefined, names)).toBeUndefined();
  expect(nodeNameProblem(callerOf('', 'URI:kindred://shop/client/n1'), undefined, names)).toMatch(
    /client "n1"/,
  );
});
