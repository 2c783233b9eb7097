/**
 * The handshake that starts the data, background, control and gossip streams (`dialer.ts` and `acceptor.ts`). Nodes that could
 * corrupt each other's data reject each other. A rejection lists the differences, so that an operator doesn't have to compare
 * files.
 *
 * Every channel runs the common checks in this file, and adds its own:
 *
 * - Data and background streams carry records, so both ends reject a store that is outdated or was rolled back. The acceptor also
 *   admits only one process for each node ID, because two processes could assign the same dots.
 * - Control streams run the same store checks at both ends. Only a reply on a control stream can tell the caller to stop using its
 *   store, so that this irreversible decision is made in one place.
 * - Gossip carries no records, so it adds no checks. It also doesn't report mismatched callers, because the other channels do.
 */

import type { Hello, HelloReply } from '../gen/kindred/peer/v1/peer.ts';
import { incompatibility } from './compatibility.ts';

/** The default time limit for connecting and completing a handshake. */
export const handshakeTimeoutMs = 3_000;

/** The maximum number of differences that a rejection lists. The rest are only counted. */
const differencesShown = 5;
const valueCharactersShown = 80;
/** A recursion limit that guards against untrusted input. No valid configuration is this deep. */
const depthMax = 32;

/** A reason to reject a caller. `setBack`, `outdated` and `copy` tell the caller to stop using its store. */
export type Rejection = Pick<HelloReply, 'refusal'> &
  Partial<Pick<HelloReply, 'setBack' | 'outdated' | 'copy'>>;

/** Returns the reason to reject a member's handshake, or `undefined` to accept it. `own` is this node's handshake. */
export type Admit = (hello: Hello, own: Hello) => Rejection | undefined;

/** Returns the reason that `self` must reject the caller that sent `hello`, or `undefined` if the common checks pass. */
export function rejectionOf(
  hello: Hello,
  self: Hello,
  isMember: (nodeId: string) => boolean,
): string | undefined {
  const caller = quoted(hello.nodeId);
  const incompatible = incompatibility(hello, self);
  if (incompatible !== undefined) return incompatible;
  if (hello.clusterId !== self.clusterId) {
    return (
      `cluster IDs differ: ${quoted(hello.clusterId)} on ${caller}, ` +
      `${quoted(self.clusterId)} on ${quoted(self.nodeId)}`
    );
  }
  if (hello.nodeId === self.nodeId) {
    return `${caller} is also the ID of the responding node: two processes are running with the same node ID`;
  }
  if (!isMember(hello.nodeId)) {
    return `${caller} is not a member in the configuration of ${quoted(self.nodeId)}`;
  }
  const isSameLayout = hello.layoutDigest !== undefined && hello.layoutDigest === self.layoutDigest;
  if (hello.configuration !== self.configuration && !isSameLayout) {
    const differences = configurationDifferences(
      { node: self.nodeId, configuration: self.configuration },
      { node: hello.nodeId, configuration: hello.configuration },
    );
    return `configurations differ: ${differences.join('; ')}`;
  }
  return undefined;
}

/**
 * Frees the configuration text of an accepted handshake, which stays in memory for as long as its stream. The text lists all members,
 * so the copies would grow with the square of the cluster size. Later checks only ask whether it equals this node's text.
 */
export function releaseConfiguration(hello: Hello, own: Hello): void {
  hello.configuration = hello.configuration === own.configuration ? own.configuration : '';
}

/**
 * Returns a filter that accepts only the first occurrence of each string, so that retries don't flood the log. After `textsMax`
 * distinct strings, the filter accepts nothing.
 */
export function firstOccurrences(textsMax: number): (text: string) => boolean {
  const seen = new Set<string>();
  return (text) => {
    if (seen.has(text) || seen.size >= textsMax) return false;
    seen.add(text);
    return true;
  };
}

/** The dialed node, and this node's own handshake. */
export interface Dialled {
  readonly peer: string;
  readonly address: string;
  readonly own: Hello;
}

/** Returns the reason that a handshake failed, such as a rejection or a response from the wrong node, or `undefined` on success. */
export function rejectionIn(
  { accepted, refusal: rejection, self }: HelloReply,
  { peer, address, own }: Dialled,
): string | undefined {
  if (!accepted) return rejection || 'rejected without a reason';
  if (self === undefined) return `the node at ${address} did not identify itself`;
  if (self.nodeId !== peer) {
    return `the node at ${address} is ${quoted(self.nodeId)}, not ${quoted(peer)}: check both addresses in the configuration`;
  }
  // Check on this side too, because a peer that runs another release may not detect the incompatibility.
  return incompatibility(self, own);
}

/** A node's configuration as canonical JSON. */
export interface ConfigurationOf {
  readonly node: string;
  readonly configuration: string;
}

/**
 * Lists up to five differences between two canonical configurations as `path: value on node, value on node`, and counts the rest.
 * List elements are matched by `id` or `name`, so a missing member is reported as a single difference.
 */
export function configurationDifferences(one: ConfigurationOf, other: ConfigurationOf): readonly string[] {
  const found: string[] = [];
  let more = 0;
  const add = (path: string, a: unknown, b: unknown): void => {
    if (found.length < differencesShown) {
      found.push(
        `${path || 'all'}: ${shown(a)} on ${quoted(one.node)}, ${shown(b)} on ${quoted(other.node)}`,
      );
    } else more++;
  };
  const walk = (path: string, a: unknown, b: unknown, depth: number): void => {
    if (Object.is(a, b)) return;
    const fieldsOfA = fieldsOf(a);
    const fieldsOfB = fieldsOf(b);
    if (
      depth >= depthMax ||
      fieldsOfA === undefined ||
      fieldsOfB === undefined ||
      Array.isArray(a) !== Array.isArray(b)
    ) {
      if (JSON.stringify(a) !== JSON.stringify(b)) add(path, a, b);
      return;
    }
    for (const name of new Set([...fieldsOfA.keys(), ...fieldsOfB.keys()])) {
      const inner = Array.isArray(a) ? `${path}[${name}]` : path === '' ? name : `${path}.${name}`;
      walk(inner, fieldsOfA.get(name), fieldsOfB.get(name), depth + 1);
    }
  };
  const a = parsed(one.configuration);
  const b = parsed(other.configuration);
  if (a === undefined || b === undefined) {
    const unreadable = a === undefined ? one.node : other.node;
    return [`the configuration of ${quoted(unreadable)} is not JSON`];
  }
  walk('', a.value, b.value, 0);
  if (found.length === 0) found.push('the values are equal, but their order or formatting differs');
  if (more > 0) found.push(`and ${more} more`);
  return found;
}

/** Returns the children of an object or a list, by name. */
function fieldsOf(value: unknown): Map<string, unknown> | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  if (!Array.isArray(value)) return new Map(Object.entries(value));
  for (const key of ['id', 'name']) {
    const names = value.map((item: unknown) =>
      typeof item === 'object' && item !== null ? (item as Record<string, unknown>)[key] : undefined,
    );
    if (names.every((name) => typeof name === 'string') && new Set(names).size === names.length) {
      return new Map(value.map((item: unknown, index) => [String(names[index]), item]));
    }
  }
  return new Map(value.map((item: unknown, index) => [String(index), item]));
}

function parsed(text: string): { readonly value: unknown } | undefined {
  try {
    return { value: JSON.parse(text) };
  } catch {
    return undefined;
  }
}

function shown(value: unknown): string {
  if (value === undefined) return 'nothing';
  return cut(JSON.stringify(value));
}

function quoted(text: string): string {
  return cut(JSON.stringify(text));
}

function cut(text: string): string {
  return text.length > valueCharactersShown ? `${text.slice(0, valueCharactersShown)}...` : text;
}
