/** Gives the tests of the previous release current in-process nodes, which they call through that release's stubs. */
import { type LocalNode, startLocalNode, startLocalNodes } from '../../test/support/clusters/local-nodes.ts';
import type { Clients } from '../../test/support/grpc/client-port.ts';

interface Starters {
  readonly startLocalNode: typeof startLocalNode;
  readonly startLocalNodes: typeof startLocalNodes;
}

export function localNodesWith(clientsOf: (address: string) => Clients): Starters {
  // The node is changed in place, because its cluster keeps a reference to it.
  const adapted = (node: LocalNode): LocalNode => {
    const clients = clientsOf(node.address);
    const stopNode = node.stop;
    const stop = (): Promise<void> => {
      clients.channel.close();
      return stopNode();
    };
    return Object.assign(node, { clients, channel: clients.channel, stop });
  };
  return {
    startLocalNode: async (...args) => adapted(await startLocalNode(...args)),
    async startLocalNodes(...args) {
      const cluster = await startLocalNodes(...args);
      for (const node of cluster.nodes) adapted(node);
      return { ...cluster, join: async (...member) => adapted(await cluster.join(...member)) };
    },
  };
}
