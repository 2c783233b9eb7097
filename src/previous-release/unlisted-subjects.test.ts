import { expect, test } from 'vitest';
import { type AccessMode, type AccessPolicy, openAccess } from '../core/cluster-map/access-policy.ts';
import { requireSubjects } from './unlisted-subjects.ts';

function policy(mode: AccessMode, ...certificates: string[]): AccessPolicy {
  return { ...openAccess, mode, identities: [{ name: 'shop', roles: [], certificates }] };
}

test('a node does not start if it would reject every JWT', () => {
  expect(() => requireSubjects(policy('enforce', 'shop.example'))).toThrow('--certificate jwt:NAME');
  for (const accepted of [undefined, policy('report'), policy('enforce', 'jwt:shop')])
    expect(() => requireSubjects(accepted)).not.toThrow();
});
