/** Acts as the administrator who sets a plan's quota and enforces its roles before the clients start. */

import { tokenHash } from '../../src/access/bearer-token.ts';
import { AccessChange, AccessMode, Verb } from '../../src/gen/kindred/v1/access.ts';
import { meteredBuckets } from '../workload/workload-buckets.ts';
import { FeatureClient } from './feature-client.ts';
import type { WatchersDependencies } from './watchers.ts';
import { authors, type SimulatedIdentity, tokenIds, tokenOf } from './world/access-tokens.ts';

export async function setUpAccess(dependencies: WatchersDependencies): Promise<void> {
  const { readers, historians, quotaBytes } = dependencies.plan;
  const changes = [
    ...(readers === undefined && historians !== true ? [] : roleChanges(historians === true ? authors : [])),
    ...(quotaBytes === undefined ? [] : quotaChanges(quotaBytes)),
  ];
  if (changes.length === 0) return;
  const client = new FeatureClient(dependencies, 'administrator');
  const changed = client.insist((node) => node.changeAccess({ changes }, { timeoutMs: 8_000 }));
  await client.finish(changed, 'the access policy is set');
  // A member that seemed to be down may adopt the policy after the response.
  const { cluster, time } = dependencies;
  await time.until(() => cluster.isMapAdopted, time.nowMs + 15_000, 'every member has the access policy');
}

function roleChanges(writers: readonly SimulatedIdentity[]): readonly AccessChange[] {
  const grants = [{ verbs: [Verb.VERB_READ], bucket: '*' }];
  return [
    AccessChange.create({ change: { $case: 'role', value: { name: 'reader', grants } } }),
    ...(['admin', 'reader', ...writers] as const).flatMap((name) => {
      const token = { id: tokenIds[name], identity: name, hash: tokenHash(tokenOf(name)) };
      return [
        AccessChange.create({
          change: { $case: 'identity', value: { name, roles: [name === 'reader' ? name : 'admin'] } },
        }),
        AccessChange.create({ change: { $case: 'token', value: token } }),
      ];
    }),
    AccessChange.create({ change: { $case: 'mode', value: AccessMode.ACCESS_MODE_ENFORCE } }),
  ];
}

function quotaChanges(storedBytes: number): readonly AccessChange[] {
  return meteredBuckets.map(({ name: bucket }) =>
    AccessChange.create({ change: { $case: 'bucketQuota', value: { bucket, storedBytes } } }),
  );
}
