/**
 * The stored form of an Express session, in which each attribute is a last-write-wins register.
 *
 * The data is the session's plain JSON, and the metadata says in which generation each attribute last changed. A save increments the
 * generation, whereas a touch doesn't. A stored session may have only the generation in its metadata. Its save then counts as
 * replacing the whole session.
 */

import { cookieOf, isSameCookie } from './session-cookie.ts';
import { Value } from './value.ts';

/** The JSON text of each attribute, by name. */
export type Attributes = ReadonlyMap<string, string>;

interface StoredSession {
  readonly attributes: Attributes;
  /** How many times the session has been saved. */
  readonly generation: number;
  /** The generation in which each recently changed attribute was set or removed. None is earlier than `since`. */
  readonly changed: ReadonlyMap<string, number>;
  /** The other attributes last changed in this generation or earlier. */
  readonly since: number;
  /** When the links from the session's earlier IDs expire, if it has any. */
  readonly linksUntilMs: number | undefined;
}

/** The metadata of a value is limited to 4 KiB. */
const changedBytesMax = 3_500;

export function attributesOf(session: object): Attributes {
  return parseAttributes(JSON.stringify(session));
}

/** Returns the names of the attributes that were added, changed or removed. */
export function changedNames(before: Attributes, after: Attributes): string[] {
  return [...new Set([...before.keys(), ...after.keys()])].filter((name) =>
    name === 'cookie'
      ? !isSameCookie(cookieOf(before), cookieOf(after))
      : before.get(name) !== after.get(name),
  );
}

/**
 * Returns a value that replaces the whole session. It lists every attribute as changed, so that a later removal needs no more space.
 * Passport's logout is such a removal, and must work in a full bucket.
 */
export function replaceSession(
  current: Value | undefined,
  attributes: Attributes,
  linksUntilMs: number | undefined,
): Value {
  const generation = generationOf(current) + 1;
  const changed = new Map([...attributes.keys()].map((name) => [name, generation]));
  return encode({ attributes, generation, changed, since: generation, linksUntilMs });
}

/** Returns a value that takes the named attributes from `source`, and keeps the others. */
export function changeSession(current: Value, source: Attributes, names: readonly string[]): Value {
  const stored = decode(current);
  const generation = stored.generation + 1;
  const attributes = new Map(stored.attributes);
  const changed = new Map(stored.changed);
  for (const name of names) {
    copy(name, source, attributes);
    changed.set(name, generation);
  }
  return encode({ ...stored, attributes, generation, changed });
}

export function linksUntilMsOf(value: Value | undefined): number | undefined {
  const text = value?.metadata['links-until'];
  return text === undefined ? undefined : Number(text);
}

export function withLinksUntil(value: Value, linksUntilMs: number): Value {
  return encode({ ...decode(value), linksUntilMs });
}

/** Keeps the latest change of each attribute. If two changes have the same generation, the one in `later` wins. */
export function mergeSessions(earlier: Value, later: Value): Value {
  const [first, second] = [decode(earlier), decode(later)];
  const attributes = new Map<string, string>();
  const changed = new Map<string, number>();
  const names = [first, second].flatMap((one) => [...one.attributes.keys(), ...one.changed.keys()]);
  for (const name of new Set(names)) {
    const winner = rankOf(name, first) > rankOf(name, second) ? first : second;
    copy(name, winner.attributes, attributes);
    copy(name, winner.changed, changed);
  }
  const generation = Math.max(first.generation, second.generation);
  const since = Math.max(first.since, second.since);
  // The links last at least as long as either sibling says.
  const linksUntilMs = second.linksUntilMs ?? first.linksUntilMs;
  return encode({ attributes, generation, changed, since, linksUntilMs });
}

/** A known change wins over an attribute that only may have changed in the same generation. */
function rankOf(name: string, { changed, since }: StoredSession): number {
  return changed.get(name) ?? since - 0.5;
}

function copy<Item>(name: string, from: ReadonlyMap<string, Item>, to: Map<string, Item>): void {
  const item = from.get(name);
  if (item === undefined) to.delete(name);
  else to.set(name, item);
}

function generationOf(value: Value | undefined): number {
  return Number(value?.metadata['generation'] ?? 0);
}

function parseAttributes(text: string): Attributes {
  return new Map(Object.entries(JSON.parse(text)).map(([name, value]) => [name, JSON.stringify(value)]));
}

function decode(value: Value): StoredSession {
  const generation = generationOf(value);
  return {
    attributes: parseAttributes(value.text()),
    generation,
    changed: new Map(JSON.parse(value.metadata['changed'] ?? '[]')),
    since: Number(value.metadata['since'] ?? generation),
    linksUntilMs: linksUntilMsOf(value),
  };
}

/** Forgets the oldest changes if the metadata can't hold them all. */
function encode({ attributes, generation, changed, since, linksUntilMs }: StoredSession): Value {
  const newestFirst = [...changed].sort(([, a], [, b]) => b - a);
  let bytes = 0;
  const kept = newestFirst.filter((change) => {
    bytes += Buffer.byteLength(JSON.stringify(change)) + 1;
    return bytes <= changedBytesMax;
  });
  const metadata = {
    generation: String(generation),
    changed: JSON.stringify(kept),
    since: String(newestFirst[kept.length]?.[1] ?? since),
    ...(linksUntilMs !== undefined && { 'links-until': String(linksUntilMs) }),
  };
  const members = [...attributes].map(([name, text]) => `${JSON.stringify(name)}:${text}`);
  return new Value(`{${members.join(',')}}`, { contentType: 'application/json', metadata });
}
