import type { AlternativeNames, Caller } from './caller.ts';

/** The name that a node's certificate must have. */
export interface NodeNameOptions {
  /** `kindred://{cluster}/node/{id}`, or a DNS name such as `{id}.kindred.example.com`. */
  readonly template: string;
  /** If undefined, any cluster matches. */
  readonly cluster: string | undefined;
}

const idPattern = '[a-z0-9-]+';

/** Checks that the certificate belongs to node `id`, or to any node if `id` is undefined. Returns the problem, if any. */
export function nodeNameProblem(
  { names, bearer }: Pick<Caller, 'names' | 'bearer'>,
  id: string | undefined,
  { template, cluster }: NodeNameOptions,
): string | undefined {
  const wanted = template.replaceAll('{cluster}', cluster ?? idPattern).replaceAll('{id}', id ?? idPattern);
  if (isNamed(names, wanted)) return undefined;
  if (bearer?.kind === 'client') {
    return `the certificate belongs to the client ${JSON.stringify(bearer.name)}, not to a node`;
  }
  if (bearer !== undefined && cluster !== undefined && bearer.cluster !== cluster) {
    return `the certificate belongs to a node of the cluster ${JSON.stringify(bearer.cluster)}, but this cluster is ${JSON.stringify(cluster)}`;
  }
  const presented = [...names.uris, ...names.dns, ...names.addresses].map((name) => JSON.stringify(name));
  const expected = template.replaceAll('{cluster}', cluster ?? 'CLUSTER').replaceAll('{id}', id ?? 'ID');
  return `the certificate names ${presented.join(', ') || 'nothing'} instead of ${JSON.stringify(expected)} (tls.node_name)`;
}

/**
 * Returns true if one of the names matches `wanted`, which may contain `idPattern` as a wildcard for the cluster or the node ID.
 */
function isNamed({ dns, uris, addresses }: AlternativeNames, wanted: string): boolean {
  const pattern = new RegExp(
    `^${wanted
      .split(idPattern)
      .map((part) => part.replace(/[.*+?^${}()|[\]\\]/g, '\\$&'))
      .join(idPattern)}$`,
  );
  if (wanted.includes('://')) return uris.some((uri) => pattern.test(uri));
  const parent = wanted.slice(wanted.indexOf('.'));
  // A wildcard matches the whole first label (RFC 6125, 6.4.3).
  const isCovered = (name: string): boolean => wanted.includes('.') && name === `*${parent}`;
  return [...dns, ...addresses].some((name) => pattern.test(name) || isCovered(name));
}
