/**
 * Links the Express sessions that `regenerate` has replaced with each other, so that a logout with any of their IDs ends them all.
 *
 * `regenerate` links and stores its new session before it deletes the old one, and a logout reads the links after its own deletion.
 * Reads and writes overlap, so either the logout finds the new session, or `regenerate` finds that the old one has ended. Only
 * deletions follow these links, so an old ID never gives access to a new session.
 *
 * Links must outlive their sessions, but renewing them in every request would be slow. They get a longer TTL instead. A session
 * records when its links expire, and renews them before it would outlive them.
 */

import { KindredError } from './error.ts';
import type { Resolver } from './resolver.ts';
import { hashed, isHashed } from './session-names.ts';
import { SessionSuccessors, successorsSuffix, type Update } from './session-successors.ts';
import type { UpdateFunction } from './update.ts';
import { Value } from './value.ts';

interface Links {
  /** The hashed name of the session that this one replaced, if there was one. */
  readonly before: readonly string[];
  /** The names of the sessions that replaced this one. */
  readonly after: readonly string[];
  /** 1 after a logout. Setting it doesn't make the value longer, so a full bucket accepts that write. */
  readonly ended: number;
  /** When the key expires. */
  readonly untilMs: number;
}

const none: Links = { before: [], after: [], ended: 0, untilMs: 0 };
const hourMs = 60 * 60_000;
/** The server rejects a TTL of more than 100 years. */
export const ttlMsMax: number = 100 * 365 * 24 * hourMs;
/** How long to remember the logout of a session that has no links, for the requests that are still running. */
const logoutTtlMs = 5 * 60_000;
/** Limits the walk back through earlier IDs, because an application may regenerate its session in every request. */
const predecessorsMax = 100;

/** Returns when the links of a session with this TTL should expire. */
export function linksUntilMsFor(ttlMs: number): number {
  return Math.ceil(Date.now() + 2 * Math.min(Math.max(ttlMs, 0), ttlMsMax) + 24 * hourMs);
}

/** Reports whether a session with this TTL could outlive its links. The margin allows for clock skew. */
export function outlivesLinks(ttlMs: number, linksUntilMs: number): boolean {
  return Date.now() + Math.min(ttlMs, ttlMsMax) + hourMs > linksUntilMs;
}

export function isOutOfSpace(error: unknown): boolean {
  return error instanceof KindredError && (error.reason === 'TOO_LARGE' || error.reason === 'DISK_FULL');
}

export class SessionLinks {
  readonly #update: Update;
  readonly #delete: (name: string) => Promise<boolean>;
  readonly #successors: SessionSuccessors;

  /** `deleteSession` returns true if the session existed. */
  constructor(update: Update, deleteSession: (name: string) => Promise<boolean>) {
    this.#update = update;
    this.#delete = deleteSession;
    this.#successors = new SessionSuccessors(update);
  }

  async add(oldName: string, name: string, untilMs: number): Promise<void> {
    await Promise.all([
      this.#change(oldName, { after: [name], untilMs }),
      this.#change(name, { before: [hashed(oldName)], untilMs }),
      isHashed(oldName) || this.#successors.add(oldName, name),
    ]);
  }

  /** Reports whether a session is gone only because another request has replaced it, as when a login form is submitted twice. */
  async wasReplaced(oldName: string, ownName: string): Promise<boolean> {
    const { after, ended } = await this.#read(oldName);
    if (ended || after.every((name) => name === ownName)) return false;
    return isHashed(oldName) || !(await this.#successors.read(oldName)).hasLogout;
  }

  /** Extends the links that lead to a session. */
  async renew(name: string, untilMs: number): Promise<void> {
    let next: string | undefined = name;
    for (let count = 0; next !== undefined && count <= predecessorsMax; count++) {
      const links: Links = await this.#read(next);
      if (links.untilMs > 0 && links.untilMs < untilMs) await this.#change(next, { untilMs });
      next = links.before[0];
    }
  }

  /**
   * Deletes sessions, and all that are linked to them except `spared`. That includes the other successors of their predecessors,
   * because a slow response could still give the browser one of those.
   */
  async logOut(ids: readonly string[], spared?: string): Promise<void> {
    const pending = [...ids];
    const seen = new Set([...ids, ...(spared === undefined ? [] : [spared])].flatMap(withHash));
    const follow = (names: readonly string[]): void => {
      for (const name of names) {
        if (seen.has(name)) continue;
        pending.push(name);
        for (const form of withHash(name)) seen.add(form);
      }
    };
    let predecessors = 0;
    for (const name of pending) {
      if (!(await this.#delete(hashed(name))) && !isHashed(name)) follow(await this.#endUnhashed(name));
      const hadEnded = (await this.#read(name)).ended > 0;
      if (!hadEnded) await unlessFull(this.#change(name, { ended: 1, untilMs: Date.now() + logoutTtlMs }));
      const { before, after } = await this.#read(name);
      follow(after);
      // An earlier logout has already ended the predecessors, unless it failed and this one is its retry.
      if ((!hadEnded || ids.includes(name)) && predecessors++ < predecessorsMax) follow(before);
    }
  }

  /** Returns the successors that release 0.8.0 has listed. Writes the ID to a key only if one already has it. */
  async #endUnhashed(id: string): Promise<readonly string[]> {
    if (!(await this.#delete(id)) && (await this.#successors.read(id)).names.length === 0) return [];
    await unlessFull(this.#successors.add(id, null));
    return (await this.#successors.read(id)).names;
  }

  async #read(name: string): Promise<Links> {
    return decode(await this.#update(keyOf(name), () => undefined, { resolver }));
  }

  /** Never shortens the TTL. An update needs its TTL before it reads the key, so it starts over if the key expires later. */
  async #change(name: string, added: Partial<Links> & Pick<Links, 'untilMs'>): Promise<void> {
    let [untilMs, neededMs] = [added.untilMs, added.untilMs];
    const change: UpdateFunction = (current) => {
      const links = merge(decode(current), { ...none, ...added, untilMs });
      neededMs = links.untilMs;
      return neededMs === untilMs ? Value.json(links) : undefined;
    };
    do {
      untilMs = neededMs;
      await this.#update(keyOf(name), change, { resolver, ttlMs: Math.min(untilMs - Date.now(), ttlMsMax) });
    } while (neededMs !== untilMs);
  }
}

function keyOf(name: string): string {
  return `links/${hashed(name)}${successorsSuffix}`;
}

function withHash(name: string): string[] {
  return [name, hashed(name)];
}

/** A logout must work in a full bucket. If it can't be recorded, `regenerate` still finds that no other session has replaced the old one. */
async function unlessFull(write: Promise<void>): Promise<void> {
  try {
    await write;
  } catch (error) {
    if (!isOutOfSpace(error)) throw error;
  }
}

function decode(value: Value | undefined): Links {
  return value?.json<Links>() ?? none;
}

function merge(one: Links, other: Links): Links {
  return {
    before: [...new Set([...one.before, ...other.before])].sort(),
    after: [...new Set([...one.after, ...other.after])].sort(),
    ended: Math.max(one.ended, other.ended),
    untilMs: Math.max(one.untilMs, other.untilMs),
  };
}

const resolver: Resolver = (versions) =>
  Value.json(versions.map((one) => (one.kind === 'value' ? decode(one.value) : none)).reduce(merge));
