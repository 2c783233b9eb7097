/** Finds hosts that can store two replicas of a key, because placement doesn't know that their nodes fail together. */

import { isLoopback } from './host.ts';

export interface HostedMember {
  readonly id: string;
  readonly host: string;
  readonly zone: string;
  readonly region?: string | undefined;
}

/** Describes a host whose machines are in different zones, unless they already were in `before`. By default, each has its own zone. */
export function splitHostProblem(
  members: readonly HostedMember[],
  before: readonly HostedMember[] = [],
): string | undefined {
  const splitIn = (some: readonly HostedMember[]): [string, HostedMember[]][] =>
    sharedHosts(some).filter(([, hosted]) => zonesOf(hosted) > 1);
  const known = new Map(splitIn(before));
  const [host, hosted] = splitIn(members).find(([name]) => !known.has(name)) ?? [];
  if (hosted === undefined) return undefined;
  return `${hosted.map(({ id }) => id).join(', ')} share the host ${host}, so its failure could take several replicas of a key: put them in the same zone, or give separate machines their own host names`;
}

/** Returns a warning for each such host. A cluster on the loopback interface is meant for development, so it gets none. */
export function sharedHostWarnings(members: readonly HostedMember[], replication: number): string[] {
  if (replication < 2) return [];
  const hasEnoughZones = zonesOf(members) >= replication;
  return sharedHosts(members).flatMap(([host, hosted]) => {
    if (hasEnoughZones && zonesOf(hosted) === 1) return [];
    const ids = hosted.map(({ id }) => id).join(', ');
    const fix = hasEnoughZones ? 'put them in the same zone' : `use at least ${replication} zones`;
    return `${ids} share the host ${host}, so its failure can take several replicas of a key at once: ${fix} (docs/operating/running.md#zones)`;
  });
}

function sharedHosts(members: readonly HostedMember[]): [string, HostedMember[]][] {
  return [...Map.groupBy(members, ({ host }) => host.toLowerCase())].filter(
    ([host, hosted]) => hosted.length > 1 && !isLoopback(host),
  );
}

function zonesOf(members: readonly HostedMember[]): number {
  return new Set(members.map(({ region, zone }) => `${region}/${zone}`)).size;
}
