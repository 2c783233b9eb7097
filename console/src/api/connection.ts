import { AccessMode } from '../gen/kindred/v1/access_pb.ts';
import { NodeState } from '../gen/kindred/v1/topology_pb.ts';
import type { Connection } from '../text/commands.ts';
import { useTopology } from './queries.ts';
import { program, rootUrl } from './root.ts';
import { useSession } from './session.ts';

/** Returns what a command needs to reach this cluster, or `undefined` until the topology has loaded. */
export function useConnection(): Connection | undefined {
  const session = useSession().data;
  const nodes = useTopology().data?.nodes;
  const endpoint = (nodes?.find(({ state }) => state === NodeState.UP) ?? nodes?.[0])?.address;
  const needsToken = session?.mode !== AccessMode.OPEN && session?.identity !== '';
  return endpoint === undefined ? undefined : { origin: rootUrl, endpoint, needsToken, program };
}
