/** Complete in-process nodes in several regions, with links between the regions that a test can cut. */

import { PeerLinks } from '../../../src/cli/dev/cuttable-network.ts';
import { NodeState } from '../../../src/gen/kindred/v1/topology.ts';
import { type LocalNode, type LocalNodes, startLocalNodes } from './local-nodes.ts';
import { until } from './real-cluster.ts';

export interface RegionalNodes extends Pick<LocalNodes, 'nodes' | 'stop'> {
  /** Returns a node by its ID, such as `eu1`. */
  node(id: string): LocalNode;
  /** Silences all traffic between the region and the others. Resolves once every node has noticed. */
  cut(region: string): Promise<void>;
  /** Resolves once every node considers all others up. */
  heal(): Promise<void>;
}

/** `sizes` holds the number of nodes in each region. `settings` adds configuration in the file format. */
export async function startRegionalNodes(
  sizes: Readonly<Record<string, number>>,
  settings: Readonly<Record<string, unknown>>,
): Promise<RegionalNodes> {
  const members = Object.entries(sizes).flatMap(([region, count]) =>
    Array.from({ length: count }, (_, index) => ({
      id: `${region}${index + 1}`,
      region,
      links: new PeerLinks(),
    })),
  );
  type Member = (typeof members)[number];
  const memberOf = (id: string): Member => members.find((member) => member.id === id) as Member;
  const { nodes, stop } = await startLocalNodes(members.length, settings, undefined, {
    memberAt: (index) => {
      const { id, region } = members[index] as Member;
      return { id, region };
    },
    wrapNetwork: (id, network) => memberOf(id).links.wrap(network),
  });
  await until(async () => nodes.every(({ node }) => node.unreadyReason === undefined));
  const isolate = async (region: string | undefined): Promise<void> => {
    const isCut = (one: string, other: string): boolean =>
      (memberOf(one).region === region) !== (memberOf(other).region === region);
    for (const { id, node } of nodes) {
      const cutPorts = node.config.members
        .filter((peer) => isCut(id, peer.id))
        .map(({ peerPort }) => peerPort);
      memberOf(id).links.update({ sequence: 0, cutPorts });
    }
    for (const { id, clients } of nodes) {
      await until(async () => {
        const { topology } = await clients.topology.getTopology({});
        return (
          topology?.nodes.every(
            (peer) =>
              peer.state === (isCut(id, peer.id) ? NodeState.NODE_STATE_FAILED : NodeState.NODE_STATE_UP),
          ) === true
        );
      }, 120_000);
    }
  };
  return {
    nodes,
    stop,
    node: (id) => nodes.find((each) => each.id === id) as LocalNode,
    cut: isolate,
    heal: () => isolate(undefined),
  };
}
