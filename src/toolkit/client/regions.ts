/** Keeps a command within the region that its URL or the environment names. */

import { unknownRegion, usableRegions } from '../../../clients/typescript/src/failover.ts';
import type { GetTopologyResponse } from '../../gen/kindred/v1/topology.ts';
import { UsageError } from '../output/terminal.ts';
import type { ClusterClient } from './client.ts';
import { asFailure, CallFailure } from './failure.ts';

interface Probe {
  readonly endpoint: string;
  readonly response?: GetTopologyResponse;
  readonly failure?: CallFailure;
}

/** How long to wait for a better endpoint if a usable one has responded. This equals the default `--timeout`. */
const bestWaitMs = 5_000;

/**
 * Returns the endpoints in `ownRegion`. If that region has no ready node, returns those of the first region in `failover` that has one.
 * Throws CallFailure or UsageError.
 */
export async function endpointsInRegion(
  client: ClusterClient,
  ownRegion: string,
  failover: readonly string[],
  notify: (notice: string) => void,
): Promise<readonly string[]> {
  const isIn = (region: string, { response }: Probe): boolean => response?.regionStatus?.region === region;
  const isReady = ({ response }: Probe): boolean => response?.regionStatus?.ready === true;
  const probes = await probeAll(
    client,
    (one) => isIn(ownRegion, one) && isReady(one),
    (one) => isIn(ownRegion, one) || (isReady(one) && failover.some((name) => isIn(name, one))),
  );
  const statuses = probes.flatMap(({ response }) => response?.regionStatus ?? []);
  const [region = ownRegion] = usableRegions([ownRegion, ...failover], statuses);
  const found = probes.filter((one) => isIn(region, one));
  const first = found.find(isReady) ?? found[0];
  for (const name of failover) {
    const problem = regionProblem(name, probes);
    if (problem !== undefined) notify(`warning: can't fail over to ${name}: ${problem}`);
  }
  const problem = regionProblem(ownRegion, probes);
  if (first === undefined)
    throw problem === undefined ? noEndpoint(ownRegion, probes) : new UsageError(problem);
  if (region !== ownRegion)
    notify(`${problem ?? `region ${ownRegion} has no ready node`}, so this command uses region ${region}`);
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
function regionProblem(name: string, probes: readonly Probe[]): string | undefined {
  const response = probes.find((one) => one.response !== undefined)?.response;
  if (response === undefined) return undefined;
  return unknownRegion(name, response.regionStatus === undefined ? [] : (response.topology?.nodes ?? []));
}

function listedRegion({ response }: Probe, endpoint: string): string | undefined {
  return response?.topology?.nodes.find(({ address }) => address === endpoint)?.datacenter;
}

/**
 * Returns the probes that have finished, in the order of the endpoints. Probing an unreachable region takes the whole timeout,
 * which may be an hour. The wait therefore ends as soon as one probe satisfies `isBest`. After `bestWaitMs`, `isUsable` is enough.
 */
function probeAll(
  client: ClusterClient,
  isBest: (probe: Probe) => boolean,
  isUsable: (probe: Probe) => boolean,
): Promise<readonly Probe[]> {
  const { promise, resolve, reject } = Promise.withResolvers<readonly Probe[]>();
  const slots: (Probe | undefined)[] = [];
  let isEnough = isBest;
  const check = (): void => {
    const done = slots.filter((one) => one !== undefined);
    if (done.length === client.endpoints.length || done.some(isEnough)) resolve(done);
  };
  const timer = setTimeout(() => {
    isEnough = isUsable;
    check();
  }, bestWaitMs);
  for (const [at, endpoint] of client.endpoints.entries()) {
    probe(client, endpoint).then((done) => {
      slots[at] = done;
      check();
    }, reject);
  }
  return promise.finally(() => clearTimeout(timer));
}

async function probe(client: ClusterClient, endpoint: string): Promise<Probe> {
  // Loaded on demand, because most commands don't need it.
  const { TopologyServiceDefinition } = await import('../../gen/kindred/v1/topology.ts');
  const response = await client
    .at(endpoint, false, (node) =>
      node.call(TopologyServiceDefinition, 'getTopology', { includeTokens: false }),
    )
    .catch(asFailure);
  return response instanceof CallFailure ? { endpoint, failure: response } : { endpoint, response };
}

function noEndpoint(region: string, probes: readonly Probe[]): CallFailure {
  // A node that rejects the caller is reachable, and another region would reject the caller too.
  const rejected = probes.find(({ failure }) =>
    /^(UNAUTHENTICATED|PERMISSION_DENIED)$/.test(failure?.code ?? ''),
  );
  if (rejected?.failure !== undefined) return rejected.failure;
  const ready = probes.map(({ response }) => response?.regionStatus).find((status) => status?.ready);
  const advice =
    ready === undefined ? '' : `; to use another region, add failover=${ready.region} to the URL`;
  const found = probes.map(
    ({ endpoint, response, failure }) =>
      `${endpoint}: ${failure?.message ?? response?.regionStatus?.region ?? 'no region'}`,
  );
  return new CallFailure({
    message: `no endpoint in region "${region}" is reachable (${found.join('; ')})${advice}`,
    code: 'UNAVAILABLE',
    outcome: 'not-a-write',
  });
}
