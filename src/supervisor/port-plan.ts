import { createServer } from 'node:net';

export interface NodePorts {
  readonly id: string;
  readonly client: number;
  readonly peer: number;
  readonly http: number;
}

/** The offset from client ports to peer ports, and from peer ports to HTTP ports. */
const STEP = 100;
/** The maximum number of nodes. It keeps the client, peer and HTTP port ranges from overlapping. */
export const NODES_MAX = 50;

/** The size of a new cluster. `nodes` counts the nodes in each region, or all nodes if there are no regions. */
interface Founding {
  readonly nodes: number;
  readonly regions?: readonly string[] | undefined;
}

/** Returns the number of nodes that the cluster is created with. */
export function foundersOf({ nodes, regions }: Founding): number {
  return nodes * (regions?.length ?? 1);
}

/** The founding nodes fill the regions in order. Returns undefined for other nodes. */
export function foundingRegionOf(id: string, { nodes, regions }: Founding): string | undefined {
  return regions?.[Math.floor((numberOf(id) - 1) / nodes)];
}

/** Assigns the client, peer and HTTP ports. `n1` gets base, base + 100 and base + 200. `n2` adds 1 to each, and so on. */
export function planPorts(count: number, base: number): NodePorts[] {
  return Array.from({ length: count }, (_, index) => portsOf(`n${index + 1}`, base));
}

export function portsOf(id: string, base: number): NodePorts {
  const index = numberOf(id) - 1;
  return { id, client: base + index, peer: base + STEP + index, http: base + 2 * STEP + index };
}

/** The port that the console prefers. It isn't required, so it isn't part of the plan. */
export function consolePortOf(base: number): number {
  return base + 3 * STEP;
}

/** Returns true for the IDs that `kindred dev` can derive ports from: `n1` to `n50`. */
export function isDevNode(id: string): boolean {
  return /^n[1-9]\d*$/.test(id) && numberOf(id) <= NODES_MAX;
}

/** Returns 4 for `n4`. */
export function numberOf(id: string): number {
  return Number(id.slice(1));
}

/** Returns the planned ports that are already in use, each with its intended purpose. */
export async function busyPorts(
  plan: readonly NodePorts[],
  host: string,
): Promise<{ readonly port: number; readonly use: string }[]> {
  const wanted = plan.flatMap((node) => [
    { port: node.client, use: `clients of ${node.id}` },
    { port: node.peer, use: `peers of ${node.id}` },
    { port: node.http, use: `HTTP of ${node.id}` },
  ]);
  const busy: { port: number; use: string }[] = [];
  for (const one of wanted) if (!(await isFree(host, one.port))) busy.push(one);
  return busy;
}

function isFree(host: string, port: number): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const server = createServer();
    server.once('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'EADDRINUSE' || error.code === 'EACCES') resolve(false);
      else reject(error);
    });
    server.listen(port, host, () => server.close(() => resolve(true)));
  });
}
