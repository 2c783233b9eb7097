/** Keeps a command within the region that its URL or the environment names. */

import type { GetTopologyResponse } from '../../gen/kindred/v1/topology.ts';
import type { ClusterClient } from './client.ts';
import { CallFailure } from './failure.ts';

interface Probe {
  readonly endpoint: string;
  readonly response?: GetTopologyResponse;
  readonly failure?: CallFailure;
}

/**
 * Returns the endpoints in `home`. If that region has no ready node, returns those of the first region in `failover` that has one.
 * Throws CallFailure.
 */
export async function endpointsInRegion(
  client: ClusterClient,
  home: string,
  failover: readonly string[],
): Promise<{ readonly region: string; readonly endpoints: readonly string[] }> {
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
  if (first === undefined) throw noEndpoint(home, probes);
  const listed = client.endpoints.filter((endpoint) => listedRegion(first, endpoint) === region);
  return {
    region,
    endpoints: [...new Set([first.endpoint, ...found.map(({ endpoint }) => endpoint), ...listed])],
  };
}

/** Returns true if both endpoints are known to be in the same region, or if the cluster has no regions. */
export async function isSameRegion(client: ClusterClient, origin: string, wanted: string): Promise<boolean> {
  const found = await probe(client, wanted);
  const region = found.response?.regionStatus?.region;
  return found.response !== undefined && (region === undefined || listedRegion(found, origin) === region);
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
    message: `no endpoint is in region "${region}" (${found.join('; ')}); to use another node, pass its address with --endpoint`,
    code: 'UNAVAILABLE',
    reason: '',
    outcome: 'not-a-write',
    endpoint: '',
  });
}
