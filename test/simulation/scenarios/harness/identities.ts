/** Callers with tokens, for scenarios about who may do what. */

import { Metadata } from 'nice-grpc';
import { tokenHash } from '../../../../src/access/bearer-token.ts';
import { AccessChange, AccessMode, Verb } from '../../../../src/gen/kindred/v1/access.ts';
import type { SimulatedCluster } from './simulated-cluster.ts';

const names = ['ann', 'ben', 'writer'] as const;
type Name = (typeof names)[number];

const idOf = (name: Name): string => String(names.indexOf(name)).padStart(12, '0');
const tokenOf = (name: Name): string => `kindred_${idOf(name)}_${name.padEnd(43, '0')}`;

/** Ann and Ben are administrators, and the writer may only write and delete. Unless `isEnforced`, callers without a token may do anything. */
export async function addIdentities(cluster: SimulatedCluster, isEnforced = false): Promise<void> {
  const grants = [{ verbs: [Verb.VERB_WRITE, Verb.VERB_DELETE], bucket: '*' }];
  const mode = isEnforced ? AccessMode.ACCESS_MODE_ENFORCE : AccessMode.ACCESS_MODE_REPORT;
  const changes = [
    AccessChange.create({ change: { $case: 'role', value: { name: 'writer', grants } } }),
    ...names.flatMap((name) => [
      AccessChange.create({
        change: { $case: 'identity', value: { name, roles: [name === 'writer' ? name : 'admin'] } },
      }),
      AccessChange.create({
        change: { $case: 'token', value: { id: idOf(name), identity: name, hash: tokenHash(tokenOf(name)) } },
      }),
    ]),
    AccessChange.create({ change: { $case: 'mode', value: mode } }),
  ];
  await cluster.anyNode.access.changeAccess({ changes }, as('ann'));
}

/** Returns the options of a call. */
export function as(name: Name): { readonly metadata: Metadata } {
  return { metadata: Metadata({ authorization: `Bearer ${tokenOf(name)}` }) };
}
