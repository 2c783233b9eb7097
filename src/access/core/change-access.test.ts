import { expect, test } from 'vitest';
import { type AccessPolicy, type AccessToken, openAccess } from '../../core/cluster-map/access-policy.ts';
import { type AccessChange, changeAccess } from './change-access.ts';

const role = (name: string, bucket = 'carts'): AccessChange => ({
  kind: 'role',
  role: { name, grants: [{ verbs: ['read'], bucket, prefix: '' }] },
});
const identity = (
  name: string,
  roles: readonly string[] = [],
  certificates: readonly string[] = [],
): AccessChange => ({
  kind: 'identity',
  identity: { name, roles, certificates },
});
const token = (id: string, holder: string, more: Partial<AccessToken> = {}): AccessChange => ({
  kind: 'token',
  token: { id: id.repeat(12), identity: holder, hash: '0a'.repeat(32), createdAt: 1, ...more },
});

function policyAfter(changes: readonly AccessChange[], before?: AccessPolicy): AccessPolicy {
  const changed = changeAccess(before, changes);
  if (changed.kind === 'rejected') throw new Error(changed.reason);
  return changed.policy;
}

const before = policyAfter([
  role('reader'),
  identity('bob', ['reader', 'admin'], ['bob.example.com']),
  identity('alice'),
  token('b', 'bob'),
  token('a', 'alice'),
]);

test('keeps lists sorted, and changes are idempotent', () => {
  expect(before.identities.map(({ name }) => name)).toEqual(['alice', 'bob']);
  expect(before.tokens.map(({ identity: holder }) => holder)).toEqual(['alice', 'bob']);
  const again = [role('reader'), identity('alice'), token('a', 'alice', { createdAt: 2 })];
  expect(policyAfter(again, before)).toEqual(before);
  expect(policyAfter([{ kind: 'revoke-token', id: 'gone' }], before)).toEqual(before);
});

test('deleting an identity deletes its tokens, and replacing it keeps them', () => {
  expect(policyAfter([identity('bob')], before).tokens).toEqual(before.tokens);
  const after = policyAfter([{ kind: 'delete-identity', name: 'bob' }], before);
  expect(after.tokens.map(({ identity: holder }) => holder)).toEqual(['alice']);
  expect(policyAfter([{ kind: 'delete-role', name: 'reader' }], after).roles).toEqual([]);
});

test.each<[AccessChange, string]>([
  [role('admin'), 'cannot be changed'],
  [role('a b'), 'invalid role name'],
  [role('x', 'Carts'), 'invalid bucket "Carts"'],
  [
    { kind: 'role', role: { name: 'x', grants: [{ verbs: [], bucket: '*', prefix: '' }] } },
    'at least one verb',
  ],
  [{ kind: 'delete-role', name: 'reader' }, 'bob has the role reader'],
  [{ kind: 'delete-role', name: 'admin' }, 'cannot be deleted'],
  [identity('x', ['writer']), 'there is no role writer'],
  [identity('x y'), 'not a valid identity name'],
  [identity('x', [], ['bob.example.com']), 'bob already uses'],
  [identity('x', [], ['']), 'must have 1 to 256 characters'],
  [token('c', 'carol'), 'there is no identity carol'],
  [token('x', 'bob'), '12 hexadecimal digits'],
  [token('c', 'bob', { hash: '' }), '32-byte SHA-256'],
  [token('a', 'bob'), 'another token already has'],
])('rejects %j', (change, reason) => {
  const changed = changeAccess(before, [role('other'), change]);
  expect(changed).toMatchObject({ kind: 'rejected', reason: expect.stringContaining(reason) });
});

test('limits the size of a policy', () => {
  const many = Array.from({ length: 200 }, (_, index) =>
    identity(
      `${index}`,
      [],
      Array.from({ length: 16 }, (__, at) => `${index} ${at}`.padEnd(250, 'x')),
    ),
  );
  expect(changeAccess(openAccess, many)).toMatchObject({ kind: 'rejected', cause: 'state' });
  expect(changeAccess(openAccess, many.slice(0, 100)).kind).toBe('changed');
});
