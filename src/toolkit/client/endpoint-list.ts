/** Parses the endpoints that a user gives to a command. */

import { isIPv6 } from 'node:net';
import { type ParsedUrl, parseUrl } from '../../../clients/typescript/src/url.ts';
import { hostProblem } from '../../config/host.ts';
import { UsageError } from '../output/terminal.ts';

export const DEFAULT_ENDPOINT = '127.0.0.1:7400';

const ENDPOINTS_MAX = 100;

/** Parses URLs and comma-separated lists of `host:port`. Returns the default endpoint if there are none. Throws UsageError. */
export function parseEndpoints(texts: readonly string[]): ParsedUrl {
  const lists = texts.map(splitEndpoints);
  const endpoints = lists.flatMap((list) => list.endpoints);
  for (const endpoint of endpoints) {
    const problem = endpointProblem(endpoint);
    if (problem !== undefined) throw new UsageError(`endpoint "${endpoint}" ${problem}`);
  }
  if (endpoints.length > ENDPOINTS_MAX)
    throw new UsageError(`too many endpoints: got ${endpoints.length}, but the limit is ${ENDPOINTS_MAX}`);
  const { region, failover } = lists.find((list) => list.region ?? list.failover) ?? {};
  return {
    endpoints: endpoints.length > 0 ? [...new Set(endpoints)] : [DEFAULT_ENDPOINT],
    // If one URL asks for TLS, every endpoint uses it, so that a failover can't fall back to plaintext.
    isTls: lists.some((list) => list.isTls),
    ...(region !== undefined && { region }),
    ...(failover !== undefined && { failover }),
  };
}

function splitEndpoints(text: string): ParsedUrl {
  // The URL parser also handles user information, because it rejects it without printing the secret.
  if (!/:\/\/|@/.test(text)) return { endpoints: text.split(',').map((part) => part.trim()), isTls: false };
  try {
    return parseUrl(text);
  } catch (cause) {
    throw new UsageError((cause as Error).message, { cause });
  }
}

function endpointProblem(endpoint: string): string | undefined {
  // Count the colons first, because the first call of `isIPv6` takes a few percent of a short command's time.
  if (/:.*:/.test(endpoint) && (isIPv6(endpoint) || isIPv6(endpoint.replace(/:\d+$/, ''))))
    return 'must have its IPv6 address in brackets, such as [::1]:7400';
  const [, bracketed, plain, port] = /^(?:\[([^\]]+)\]|([^:]+)):(\d{1,5})$/.exec(endpoint) ?? [];
  if (port === undefined || Number(port) < 1 || Number(port) > 65_535)
    return 'must be host:port, such as 127.0.0.1:7400';
  if (bracketed !== undefined)
    return isIPv6(bracketed) ? undefined : 'must have an IPv6 address between the brackets';
  const problem = hostProblem(plain ?? '');
  return problem === undefined ? undefined : `must be host:port, and its host ${problem}`;
}
