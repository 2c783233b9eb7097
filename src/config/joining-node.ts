/** The configuration of a node that waits to be added to a running cluster. */

import type { Problem } from './relations.ts';
import { defaultMember } from './schema.ts';
import type { RawConfig } from './settings.ts';

/** Addresses to listen on that nobody can dial. */
const wildcards: ReadonlySet<string> = new Set(['0.0.0.0', '::']);

/**
 * Keeps only this node's own entry of the settings that all nodes share. The other members, the buckets and N come from the
 * running cluster, so the configuration file of its members can be used unchanged. `undefined`: something is missing, and
 * `problems` says what.
 */
export function joiningNode(raw: RawConfig, problems: Problem[]): RawConfig | undefined {
  const id = raw.node ?? (raw.members.length === 1 ? raw.members[0]?.id : undefined);
  if (id === undefined) {
    problems.push({
      paths: [['node'], ['join']],
      message: 'is missing: give the node that joins a name of its own (--node n4)',
    });
    return undefined;
  }
  const { host } = raw.listen;
  const listening = host === undefined || wildcards.has(host) ? undefined : defaultMember(id, host);
  const own = raw.members.find((member) => member.id === id) ?? listening;
  if (own === undefined) {
    problems.push({
      paths: [['members'], ['join']],
      message: `does not say where the other nodes reach ${id}: add --member ${id}@HOST, or --listen HOST`,
    });
    return undefined;
  }
  return {
    ...raw,
    node: id,
    members: [own],
    buckets: [],
    cluster: { ...raw.cluster, replication: undefined },
    gossip: { ...raw.gossip, seeds: [] },
  };
}
