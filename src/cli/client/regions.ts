/** Keeps a command within the region that its URL or the environment names. */

import type { GetTopologyResponse } from '../../gen/kindred/v1/topology.ts';
import { UsageError } from '../output/terminal.ts';
import type { ClusterClient } from './client.ts';
import { CallFailure } from './failure.ts';

interface Probe {
  readonly endpoint: string;
  readonly response?: GetTopologyResponse;
  readonly failure?: CallFailure;
}

/**
 * Returns the endpoints in `home`. If that region has no ready node, returns those of the first region in `failover` that has one.
 * Throws CallFailure or UsageError.
 */
export async function endpointsInRegion(
  client: ClusterClient,
  home: string,
  failover: readonly string[],
  notify: (notice: string) => void,
): Promise<readonly string[]> {
  const isIn = (region: string, { response }: Probe): boolean => response?.regionStatus?.region === region;
  const isReady = ({ response }: Probe): boolean => response?.regionStatus?.ready === true;
  const running = client.endpoints.map((endpoint) => probe(client, endpoint));
  // Don't wait for the other endpoints, because those in an unreachable region take the whole timeout.
  const probes = await new Promise<readonly Probe[]>((resolve, reject) => {
    for (const one of running)
      one.then((done) => isIn(home, done) && isReady(done) && resolve([done]), reject);
    Promise.all(running).then(resolve, reject);
  });
  const region =
    [home, ...failover].find((name) => probes.some((one) => isIn(name, one) && isReady(one))) ?? home;
  const found = probes.filter((one) => isIn(region, one));
  const first = found.find(isReady) ?? found[0];
  // An unknown name may be a typo, but it may also be a region that has been removed, so the command continues if it can.
  for (const name of failover) {
    const problem = unknownRegion(name, probes);
    if (problem !== undefined) notify(`warning: can't fail over to ${name}: ${problem}`);
  }
  const problem = unknownRegion(home, probes);
  if (first === undefined) throw problem === undefined ? noEndpoint(home, probes) : new UsageError(problem);
  if (region !== home)
    notify(`${problem ?? `region ${home} has no ready node`}, so this command uses region ${region}`);
  const listed = client.endpoints.filter((endpoint) => listedRegion(first, endpoint) === region);
  return [...new Set([first.endpoint, ...found.map(({ endpoint }) => endpoint), ...listed])];
}

/** Returns true if both endpoints are known to be in the same region, or if the cluster has no regions. */
export async function isSameRegion(client: ClusterClient, origin: string, wanted: string): Promise<boolean> {
  const found = await probe(client, wanted);
  const region = found.response?.regionStatus?.region;
  return found.response !== undefined && (region === undefined || listedRegion(found, origin) === region);
}

/** Describes the problem if a node has responded and its cluster has no such region. */
function unknownRegion(name: string, probes: readonly Probe[]): string | undefined {
  const response = probes.find((one) => one.response !== undefined)?.response;
  if (response === undefined) return undefined;
  if (response.regionStatus === undefined) return `unknown region "${name}" (the cluster has no regions)`;
  const known = [...new Set(response.topology?.nodes.map(({ datacenter }) => datacenter))]
    .filter(Boolean)
    .sort();
  return known.includes(name) ? undefined : `unknown region "${name}" (the regions are ${known.join(', ')})`;
}

function listedRegion({ response }: Probe, endpoint: string): string | undefined {
  return response?.topology?.nodes.find(({ address }) => address === endpoint)?.datacenter;
}

async function probe(client: ClusterClient, endpoint: string): Promise<Probe> {
  // Loaded on demand, because most commands don't need it.
  const { TopologyServiceDefinition } = await import('../../gen/kindred/v1/topology.ts');
  try {
    const response = await client.at(endpoint, false, (node) =>
      node.call(TopologyServiceDefinition, 'getTopology', { includeTokens: false }),
    );
    return { endpoint, response };
  } catch (error) {
    if (error instanceof CallFailure) return { endpoint, failure: error };
    throw error;
  }
}

function noEndpoint(region: string, probes: readonly Probe[]): CallFailure {
  const found = probes.map(
    ({ endpoint, response, failure }) =>
      `${endpoint}: ${failure?.message ?? response?.regionStatus?.region ?? 'no region'}`,
  );
  return new CallFailure({
    message: `no endpoint in region "${region}" is reachable (${found.join('; ')}); to use another region, add failover=NAME to the URL`,
    code: 'UNAVAILABLE',
    reason: '',
    outcome: 'not-a-write',
    endpoint: '',
  });
}
