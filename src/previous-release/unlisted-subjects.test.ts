import { expect, test } from 'vitest';
import { type AccessMode, type AccessPolicy, openAccess } from '../core/cluster-map/access-policy.ts';
import { requireSubjects } from './unlisted-subjects.ts';

function policy(mode: AccessMode, ...certificates: string[]): AccessPolicy {
  return { ...openAccess, mode, identities: [{ name: 'shop', roles: [], certificates }] };
}

test('a node does not start if it would reject every JWT', () => {
  expect(() => requireSubjects(policy('enforce', 'shop.example'), true)).toThrow('--certificate jwt:NAME');
  for (const accepted of [undefined, policy('report'), policy('enforce', 'jwt:shop')])
    expect(() => requireSubjects(accepted, true)).not.toThrow();
});

test('a node does not start if an identity would lose its only way to authenticate', () => {
  const identities = [
    { name: 'shop', roles: ['admin'], certificates: ['jwt:shop'] },
    { name: 'ops', roles: ['admin'], certificates: [] },
    { name: 'unused', roles: [], certificates: [] },
    { name: 'anonymous', roles: ['admin'], certificates: [] },
    { name: 'batch', roles: ['admin'], certificates: [] },
  ];
  const tokens = [{ id: 'a', identity: 'batch', hash: '', createdAt: 0 }];
  const partial: AccessPolicy = { ...policy('enforce'), identities, tokens };
  expect(() => requireSubjects(partial, false)).toThrow('nothing would authenticate ops. ');
  // A certificate from "kindred certs client ops" needs no listing.
  expect(() => requireSubjects(partial, true)).not.toThrow();
});
