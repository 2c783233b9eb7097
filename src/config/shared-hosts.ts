/** Finds hosts that can store two replicas of a key, because placement doesn't know that their nodes fail together. */

import { isLoopback } from './host.ts';

export interface HostedMember {
  readonly id: string;
  readonly host: string;
  readonly zone: string;
  readonly region?: string | undefined;
}

/** Returns a warning for each such host. A cluster on the loopback interface is meant for development, so it gets none. */
export function sharedHostWarnings(members: readonly HostedMember[], replication: number): string[] {
  if (replication < 2) return [];
  const zonesOf = (some: readonly HostedMember[]): number =>
    new Set(some.map(({ region, zone }) => `${region}/${zone}`)).size;
  const hasEnoughZones = zonesOf(members) >= replication;
  return [...Map.groupBy(members, ({ host }) => host.toLowerCase())].flatMap(([host, hosted]) => {
    if (hosted.length < 2 || isLoopback(host)) return [];
    if (hasEnoughZones && zonesOf(hosted) === 1) return [];
    const ids = hosted.map(({ id }) => id).join(', ');
    const fix = hasEnoughZones ? 'put them in the same zone' : `use at least ${replication} zones`;
    return `${ids} share the host ${host}, so its failure can take several replicas of a key at once: ${fix} (docs/operating/running.md#zones)`;
  });
}
