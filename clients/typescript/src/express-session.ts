/** A session store for express-session, which must be installed. */

import { Socket } from 'node:net';
import { callbackify, promisify } from 'node:util';
import { Session, type SessionData, Store } from 'express-session';
import { checkAdapterOptions } from './adapter-options.ts';
import type { Client } from './client.ts';
import type { Context } from './context.ts';
import { ConflictError, InvalidArgument, KindredError } from './error.ts';
import { bucketOf } from './group.ts';
import type { GetOptions } from './options.ts';
import type { Resolver } from './resolver.ts';
import type { GetResult, KeyState } from './results.ts';
import {
  type Attributes,
  attributesOf,
  changedNames,
  changeSession,
  linksUntilMsOf,
  mergeSessions,
  replaceSession,
  withLinksUntil,
} from './session-attributes.ts';
import { cookieOf, hasSameLifetime, isOutdated, type StoredCookie } from './session-cookie.ts';
import { isOutOfSpace, linksUntilMsFor, outlivesLinks, SessionLinks, ttlMsMax } from './session-links.ts';
import { hashed, isHashed } from './session-names.ts';
import { successorsSuffix } from './session-successors.ts';
import { deletion, type UpdateFunction, type UpdateOptions } from './update.ts';
import { fromMajority } from './update-levels.ts';
import type { Value } from './value.ts';
import { compareWritten, type ValueVersion, type Version } from './version.ts';
import { resolvedOrAborted } from './waiting.ts';

/** Options for a {@link KindredStore}. */
export interface KindredStoreOptions {
  /** The client to use. The store doesn't close it. */
  readonly client: Client;
  /** The bucket, which must keep siblings or be linearizable. Default: `default`. */
  readonly bucket?: string | undefined;
  /** The prefix of every key. `clear` deletes all keys with this prefix. Default: `session/`. */
  readonly prefix?: string | undefined;
  /** How long to keep an unused session whose cookie has no expiration time, in milliseconds. Default: one day. */
  readonly ttlMs?: number | undefined;
  /**
   * Whether the key of a new session has a hash of its ID. Turn this off only while some of the application's servers run release
   * 0.8.0, which can't find such a session. The store reads both kinds of keys either way. Default: true.
   */
  readonly hashIds?: boolean | undefined;
}

type Callback<Result> = (error: unknown, result?: Result) => void;
type Request = Parameters<Store['regenerate']>[0];
type Generate = (request: Request) => void;

/** Where a session is stored. */
interface Place {
  readonly id: string;
  /** The key without the prefix. */
  readonly name: string;
  /** When the links from the session's earlier IDs expire, if it has any. */
  linksUntilMs?: number | undefined;
}

/** What a request knows about a stored session. */
interface Loaded {
  readonly id: string;
  /** The attributes as the request last loaded or saved them. */
  attributes: Attributes;
  /** The attributes that changed in a save that is still running or has failed. */
  readonly unsaved: Set<string>;
  /** The context of the read that loaded the session, if there was one. */
  readonly context?: Context | undefined;
}

/**
 * Stores each session as a JSON value that expires with its cookie. A request saves only the top-level attributes that it changed, so
 * concurrent requests keep each other's changes. A request that loaded a session can't restore it after it is destroyed. Destroying a
 * session also ends those that `regenerate` has replaced it with. Saving and then regenerating a session ends all of them but the new
 * one, because that is how Passport logs a user out.
 */
export class KindredStore extends Store {
  readonly #client: Client;
  readonly #bucket: string;
  readonly #prefix: string;
  readonly #ttlMs: number;
  readonly #hashIds: boolean;
  readonly #places = new WeakMap<object, Place>();
  /** The sessions that are known to have been stored. Saving one of them must not re-create it after it has been destroyed. */
  readonly #loaded = new WeakMap<object, Loaded>();
  readonly #lastSaves = new WeakMap<SessionData, Promise<void>>();
  /** For each ID that has pending writes, a promise that resolves once they have all succeeded or failed. */
  readonly #pendingWrites = new Map<string, Promise<void>>();
  /** The sessions on which the application has called `save`. */
  readonly #saved = new WeakSet<object>();
  /** For a generated session, the ID that its request had before. That ID may have successors. */
  readonly #previousIds = new WeakMap<object, string>();
  /** For a session whose `regenerate` has failed, the error. A logout might not find that session, so it must not be saved. */
  readonly #failures = new WeakMap<object, unknown>();
  readonly #links = new SessionLinks(
    (...args) => this.#updateWithRetries(...args),
    (name) => this.#delete(name),
  );
  #generate: Generate | undefined;
  #isBucketChecked = false;

  /** Starts checking the bucket, and emits a process warning if it is a last-write-wins bucket. */
  constructor(options: KindredStoreOptions) {
    super();
    checkAdapterOptions(options, ['ttlMs', 'hashIds']);
    const { client, bucket = 'default', prefix = 'session/', ttlMs = 24 * 60 * 60 * 1000 } = options;
    if (!(Number.isFinite(ttlMs) && ttlMs > 0)) {
      throw new InvalidArgument('ttlMs', 'must be a positive number of milliseconds').toError(false);
    }
    const { hashIds = true } = options;
    if (typeof hashIds !== 'boolean')
      throw new InvalidArgument('hashIds', 'must be a boolean').toError(false);
    this.#hashIds = hashIds;
    this.#client = client;
    this.#bucket = bucket;
    this.#prefix = prefix;
    this.#ttlMs = ttlMs;
    // express-session assigns this function. It is the only call that shows which ID a request without a session has sent.
    Object.defineProperty(this, 'generate', {
      configurable: true,
      get: () => this.#generate,
      set: (generate: Generate) => {
        this.#generate = (request) => this.#generateSession(request, generate);
      },
    });
    void this.#warnOfWrongBucket();
  }

  override createSession(...args: Parameters<Store['createSession']>): Session & SessionData {
    const session = super.createSession(...args);
    const place = this.#places.get(args[1]);
    if (place !== undefined) this.#places.set(session, place);
    return this.#track(session.id, session, this.#loaded.get(args[1])?.context);
  }

  override get(id: string, callback: Callback<SessionData | null>): void {
    finish(callback, async () => {
      // A key must not work as an ID.
      if (isHashed(id)) return null;
      await this.#turn(id);
      const { place, found } = await this.#find(id);
      const session = sessionOf(found);
      if (session === undefined) return null;
      this.#places.set(session, place);
      return this.#track(id, session, found.context);
    });
  }

  override set(id: string, session: SessionData, callback?: Callback<void>): void {
    finish(callback, async () => {
      this.#saved.add(session);
      // express-session sends the headers without waiting for the save, and a browser would follow a redirect at once.
      const socket = socketOf(session);
      socket?.cork();
      try {
        await this.#saveInOrder(id, session);
      } catch (error) {
        // Passport's logout leaves an empty session behind, which isn't worth failing the logout for.
        const isEmpty = Object.keys(session).every((name) => name === 'cookie');
        if (!(isOutOfSpace(error) && isEmpty && this.#previousIds.has(session))) throw error;
      } finally {
        socket?.uncork();
      }
    });
  }

  override regenerate(request: Request, callback: Callback<void>): void {
    const { sessionID: oldId, session: old } = request;
    this.#generate?.(request);
    const { sessionID: id, session } = request;
    finish(callback, async () => {
      try {
        if (id !== oldId && this.#saved.has(old))
          await this.#inOrder(oldId, () => this.#restart(old, session));
        else if (id !== oldId && this.#loaded.has(old)) await this.#replace(old, session);
        else await this.#delete((await this.#placeOf(oldId, old)).name);
      } catch (error) {
        this.#failures.set(session, error);
        throw error;
      }
    });
  }

  override touch(id: string, session: SessionData, callback?: Callback<void>): void {
    finish(callback, async () => {
      const place = await this.#placeOf(id, session);
      const ttlMs = await this.#ttlMsToWrite(place, session, session.cookie, this.#ttlMsOf(session));
      if (ttlMs === undefined) return;
      if (ttlMs <= 0) return await this.#links.logOut([id]);
      await this.#keepLinks(place, ttlMs);
      const known = this.#loaded.get(session);
      const loaded = known?.id === id ? known : undefined;
      const { name } = place;
      if (await this.#tryTouch(name, ttlMs, loaded?.context)) return;
      const found = await this.#read(name);
      const changedTtlMs = this.#changedTtlMs(loaded, sessionOf(found));
      if (await this.#tryTouch(name, changedTtlMs ?? ttlMs, found.context)) return;
      await this.#inOrder(id, () => this.#rewrite(name, loaded, ttlMs, (current) => current ?? deletion));
    });
  }

  override destroy(id: string, callback?: Callback<void>): void {
    finish(callback, () => this.#inOrder(id, () => this.#links.logOut([id])));
  }

  /** Returns all sessions by the hash of their ID, which `destroy`, `set` and `touch` accept, but `get` doesn't. This scans the bucket. */
  override all(callback: Callback<Record<string, SessionData>>): void {
    finish(callback, async () => {
      const sessions = new Map<string, SessionData>();
      const rows = this.#client.scanValues(this.#bucket, {
        ...everyVersion,
        prefix: this.#prefix,
        ungrouped: true,
      });
      for await (const { text, state } of rows) {
        const session = text.endsWith(successorsSuffix) ? undefined : sessionOf(state);
        if (session !== undefined) sessions.set(text.slice(this.#prefix.length), session);
      }
      return Object.fromEntries(sessions);
    });
  }

  /** Counts the sessions. This scans the bucket. */
  override length(callback: Callback<number>): void {
    finish(callback, async () => {
      let count = 0;
      // `client.count` would include destroyed sessions that still have a sibling.
      const options = { ...everyVersion, omitData: true, prefix: this.#prefix, ungrouped: true };
      for await (const { text, state } of this.#client.scanValues(this.#bucket, options)) {
        if (!text.endsWith(successorsSuffix) && unexpiredVersions(state).length > 0) count += 1;
      }
      return count;
    });
  }

  /** Destroys all sessions. */
  override clear(callback?: Callback<void>): void {
    finish(callback, async () => {
      // A range deletion would skip the sessions that requests touch while it runs.
      let names: string[] = [];
      const destroyAll = (): Promise<unknown> => Promise.all(names.map((name) => this.#delete(name)));
      for await (const { text } of this.#client.scan(this.#bucket, {
        prefix: this.#prefix,
        ungrouped: true,
      })) {
        if (names.push(text.slice(this.#prefix.length)) < concurrencyMax) continue;
        await destroyAll();
        names = [];
      }
      await destroyAll();
    });
  }

  /** Reads a majority, because a weaker default level could miss a logout. */
  async #read(name: string): Promise<GetResult> {
    const get = (level: GetOptions): Promise<GetResult> =>
      this.#client.get(this.#bucket, this.#prefix + name, { ...everyVersion, fallback: [], ...level });
    return await fromMajority(await get({}), (consistency) => get({ consistency }));
  }

  /** Looks for a session under its hashed name, and then under its ID. */
  async #find(id: string): Promise<{ readonly place: Place; readonly found: GetResult }> {
    let found!: GetResult;
    for (const name of new Set([hashed(id), id])) {
      found = await this.#read(name);
      const value = unexpiredVersions(found).at(-1)?.value;
      if (value !== undefined) return { place: { id, name, linksUntilMs: linksUntilMsOf(value) }, found };
    }
    return { place: this.#newPlace(id), found };
  }

  #newPlace(id: string): Place {
    return { id, name: this.#hashIds ? hashed(id) : id };
  }

  /** A request's session has a known place. Only a program that calls the store itself causes a read. */
  async #placeOf(id: string, session: object): Promise<Place> {
    const place = this.#places.get(session);
    return place?.id === id ? place : (await this.#find(id)).place;
  }

  #track<Data extends SessionData>(id: string, session: Data, context: Context | undefined): Data {
    this.#loaded.set(session, { id, attributes: attributesOf(session), unsaved: new Set(), context });
    return session;
  }

  /** Lets the new session log out of the previous ID, which a concurrent request may have just regenerated. */
  #generateSession(request: Request, generate: Generate): void {
    const previousId = request.sessionID;
    generate.call(this, request);
    const { session } = request;
    this.#places.set(session, this.#newPlace(session.id));
    if (!previousId) return;
    this.#previousIds.set(session, previousId);
    const destroyOwn = promisify(session.destroy.bind(session));
    const destroy = (callback?: Callback<void>): Session => {
      finish(callback, async () => {
        await Promise.all([destroyOwn(), this.#links.logOut([previousId])]);
      });
      return session;
    };
    Object.defineProperty(session, 'destroy', { configurable: true, writable: true, value: destroy });
  }

  async #replace(old: Session, session: Session & Partial<SessionData>): Promise<void> {
    const { oldName, name } = await this.#storeSuccessor(old, session);
    if ((await this.#delete(oldName)) || (await this.#links.wasReplaced(oldName, name))) return;
    await this.#delete(name);
  }

  /** Handles `save` followed by `regenerate`. That may be a logout, or a change of the ID that another request's logout must end. */
  async #restart(old: Session, session: Session & Partial<SessionData>): Promise<void> {
    let spared: string | undefined;
    try {
      const { oldName, name } = await this.#storeSuccessor(old, session);
      if ((await this.#delete(oldName)) || !this.#loaded.has(old)) spared = name;
    } catch (error) {
      if (!isOutOfSpace(error)) throw error;
      // A logout must work in a full bucket, so only a save of the new session fails.
      this.#failures.set(session, error);
    }
    const ids = [old.id, this.#previousIds.get(old)].filter((id) => id !== undefined);
    await this.#links.logOut(ids, spared);
  }

  async #storeSuccessor(
    old: Session,
    session: Session & Partial<SessionData>,
  ): Promise<{ readonly oldName: string; readonly name: string }> {
    const data = session as SessionData;
    const [from, to] = [await this.#placeOf(old.id, old), await this.#placeOf(session.id, session)];
    const untilMs = linksUntilMsFor(this.#ttlMsOf(data));
    await this.#links.add(from.name, to.name, untilMs);
    to.linksUntilMs = Math.min(untilMs, from.linksUntilMs ?? untilMs);
    // Store the new session now, because a logout can't delete it before it exists.
    await this.#saveInOrder(session.id, data);
    return { oldName: from.name, name: to.name };
  }

  /** Renews the links from a session's earlier IDs, if they would expire before the session does. */
  async #keepLinks(place: Place, ttlMs: number): Promise<void> {
    if (place.linksUntilMs === undefined || !outlivesLinks(ttlMs, place.linksUntilMs)) return;
    const untilMs = linksUntilMsFor(ttlMs);
    await this.#links.renew(place.name, untilMs);
    const record: UpdateFunction = (current) => current && withLinksUntil(current, untilMs);
    await this.#updateWithRetries(place.name, record, { resolver, keepExpiry: true });
    place.linksUntilMs = untilMs;
  }

  #saveInOrder(id: string, session: SessionData): Promise<void> {
    // Serialize now, because the request can continue to change the session.
    const attributes = attributesOf(session);
    const ttlMs = this.#ttlMsOf(session);
    // A request can save again without waiting. Its earlier save must not finish last, and restore older attributes.
    const earlier = this.#lastSaves.get(session);
    const run = (): Promise<void> => this.#save(id, session, attributes, ttlMs);
    const saving = this.#inOrder(id, () => earlier?.then(run, run) ?? run());
    this.#lastSaves.set(session, saving);
    return saving;
  }

  /** Waits for a session's pending writes. The wait is limited, so that timeouts don't add up in an outage. */
  #turn(id: string): Promise<unknown> | undefined {
    const pending = this.#pendingWrites.get(id);
    return pending && resolvedOrAborted(pending, AbortSignal.timeout(queueMsMax));
  }

  /** Runs a session's writes one at a time, so that they take effect in order and compete only with other processes. */
  #inOrder(id: string, write: () => Promise<void>): Promise<void> {
    const result = this.#turn(id)?.then(write) ?? write();
    const forget = (): void => {
      if (this.#pendingWrites.get(id) === pending) this.#pendingWrites.delete(id);
    };
    const pending = result.then(forget, forget);
    this.#pendingWrites.set(id, pending);
    return result;
  }

  async #save(id: string, session: SessionData, attributes: Attributes, leftMs: number): Promise<void> {
    if (this.#failures.has(session)) throw this.#failures.get(session);
    const place = await this.#placeOf(id, session);
    const ttlMs = await this.#ttlMsToWrite(place, session, cookieOf(attributes), leftMs);
    if (ttlMs === undefined) return;
    if (!(ttlMs > 0)) return await this.#links.logOut([id]);
    await this.#keepLinks(place, ttlMs);
    const { name, linksUntilMs } = place;
    const loaded = this.#loaded.get(session);
    if (loaded?.id === id) return await this.#saveChanges(name, loaded, attributes, ttlMs);
    const create: UpdateFunction = async (current) => {
      await this.#checkBucket();
      return replaceSession(current, attributes, linksUntilMs);
    };
    await this.#client.update(this.#bucket, this.#prefix + name, create, { resolver, ...expiryAfter(ttlMs) });
    // A request can save its new session again, whereas a program may reuse a plain object to create a session again.
    if (session instanceof Session) this.#loaded.set(session, { id, attributes, unsaved: new Set() });
  }

  async #saveChanges(name: string, loaded: Loaded, attributes: Attributes, ttlMs: number): Promise<void> {
    for (const attribute of changedNames(loaded.attributes, attributes)) loaded.unsaved.add(attribute);
    loaded.attributes = attributes;
    const unsaved = [...loaded.unsaved];
    await this.#rewrite(name, loaded, ttlMs, async (current) => {
      await this.#checkBucket();
      return current && changeSession(current, attributes, unsaved);
    });
    loaded.unsaved.clear();
  }

  /**
   * Returns the TTL for a cookie that expires in `leftMs`. During a long request, such as an upload or an event stream, the cookie runs
   * down while other requests extend the session, so it must not shorten the TTL. Returns undefined if that session has ended.
   */
  async #ttlMsToWrite(
    { id, name }: Place,
    session: SessionData,
    cookie: StoredCookie | undefined,
    leftMs: number,
  ): Promise<number | undefined> {
    const loaded = this.#loaded.get(session);
    if (!(session instanceof Session && loaded?.id === id && cookie)) return leftMs;
    if (!isOutdated(cookie, leftMs) || !hasSameLifetime(cookieOf(loaded.attributes), cookie)) return leftMs;
    const stored = sessionOf(await this.#read(name));
    return stored && Math.max(leftMs, this.#ttlMsOf(stored));
  }

  /** An update needs its TTL before it reads the session, so it starts over if another request has changed the cookie's lifetime. */
  async #rewrite(
    name: string,
    loaded: Loaded | undefined,
    ownTtlMs: number,
    change: (current: Value | undefined) => Promise<Value | undefined> | Value | typeof deletion,
  ): Promise<void> {
    let [ttlMs, neededMs] = [ownTtlMs, ownTtlMs];
    const changeIfTtlFits: UpdateFunction = async (current) => {
      const next = await change(current);
      if (next === undefined || next === deletion) return next;
      neededMs = this.#changedTtlMs(loaded, next.json<SessionData>()) ?? ownTtlMs;
      return neededMs === ttlMs ? next : undefined;
    };
    do {
      ttlMs = neededMs;
      await this.#updateWithRetries(name, changeIfTtlFits, { resolver, ...expiryAfter(ttlMs) });
    } while (neededMs !== ttlMs);
  }

  /** Returns the session's new TTL if a concurrent request has changed the lifetime of its cookie. */
  #changedTtlMs(loaded: Loaded | undefined, stored: SessionData | undefined): number | undefined {
    if (!(loaded && stored?.cookie) || hasSameLifetime(cookieOf(loaded.attributes), stored.cookie))
      return undefined;
    const ttlMs = stored.cookie.expires ? (stored.cookie.originalMaxAge ?? 0) : this.#ttlMs;
    return ttlMs > 0 ? ttlMs : undefined;
  }

  /** Returns false if the session has siblings, or has been written since the context. */
  async #tryTouch(name: string, ttlMs: number, context: Context | undefined): Promise<boolean> {
    try {
      await this.#client.touch(this.#bucket, this.#prefix + name, { ...expiryAfter(ttlMs), context });
      return true;
    } catch (error) {
      if (wasOvertaken(error)) return false;
      throw error;
    }
  }

  async #warnOfWrongBucket(): Promise<void> {
    try {
      await this.#client.get(this.#bucket, this.#prefix);
      await this.#checkBucket();
    } catch (error) {
      // The cluster or the bucket may not be ready yet. The first save repeats the check, and reports any failure.
      if (error instanceof KindredError && error.message.includes(wrongBucket))
        process.emitWarning(`KindredStore can't save sessions: ${error.message}`, 'KindredWarning');
    }
  }

  /**
   * Rejects a last-write-wins bucket, in which a touch can overwrite a concurrent logout or save. Call this only after a read has
   * shown that the bucket exists, so that `ensureBucket` just compares the conflict policy.
   */
  async #checkBucket(): Promise<void> {
    if (this.#isBucketChecked) return;
    try {
      await this.#client.ensureBucket(bucketOf(this.#bucket), { conflictPolicy: 'LAST_WRITE_WINS' });
    } catch (error) {
      if (!(error instanceof KindredError && error.detail?.field === 'conflictPolicy')) throw error;
      this.#isBucketChecked = true;
      return;
    }
    throw new InvalidArgument('bucket', `"${this.#bucket}" ${wrongBucket}`).toError(true);
  }

  /** Returns true if the session existed. */
  async #delete(name: string): Promise<boolean> {
    let existed = false;
    const change: UpdateFunction = (current) => {
      existed ||= current !== undefined;
      // A tombstone would reveal the ID.
      return existed || isHashed(name) ? deletion : undefined;
    };
    await this.#updateWithRetries(name, change, { resolver });
    return existed;
  }

  /** Runs a change that is safe to apply twice. Creating a session isn't, because it may have been destroyed in between. */
  async #updateWithRetries(
    name: string,
    change: UpdateFunction,
    options: UpdateOptions,
  ): Promise<Value | undefined> {
    for (let attempt = 1; ; attempt++) {
      let reads = 0;
      const counted: UpdateFunction = (current) => {
        reads += 1;
        return change(current);
      };
      try {
        return (await this.#client.update(this.#bucket, this.#prefix + name, counted, options)).value;
      } catch (error) {
        const racedUntilTimeout =
          reads > 1 && error instanceof KindredError && error.code === 'DEADLINE_EXCEEDED';
        if (!(wasOvertaken(error) || racedUntilTimeout) || attempt === attemptsMax) throw error;
      }
    }
  }

  #ttlMsOf({ cookie }: SessionData): number {
    return cookie?.expires ? new Date(cookie.expires).getTime() - Date.now() : this.#ttlMs;
  }
}

const concurrencyMax = 32;
const attemptsMax = 10;
const queueMsMax = 5000;
const wrongBucket =
  'is a last-write-wins bucket, which can lose a logout; use a bucket that keeps siblings or is linearizable';

/** Returns true if other writes came first, or have hidden whether this one was applied. */
function wasOvertaken(error: unknown): boolean {
  if (error instanceof ConflictError) return true;
  return (
    error instanceof KindredError && (error.reason === 'CONFLICT' || error.reason === 'REQUEST_FORGOTTEN')
  );
}

function expiryAfter(ttlMs: number): { readonly ttlMs: number } {
  return { ttlMs: Math.min(ttlMs, ttlMsMax) };
}

/** Returns the HTTP/1 connection of the session's request, unless the response has already started. */
function socketOf(session: SessionData): Socket | undefined {
  const { req } = session as { readonly req?: Partial<Request> };
  const socket = req?.httpVersionMajor === 1 && !req.res?.headersSent ? req.res?.socket : undefined;
  return socket instanceof Socket ? socket : undefined;
}

/** Read options that override the client's defaults, which could hide a deletion. */
const everyVersion = { onConflict: 'RETURN_ALL', omitData: false } as const;

const resolver: Resolver = (versions) => merge(liveVersions(versions));

/** Returns the siblings that have a value, oldest first, or none if the session was destroyed. */
function liveVersions(versions: readonly Version[]): readonly ValueVersion[] {
  // An expired value also appears as a deletion, but it has an expiration time.
  if (versions.some(({ kind, expireTime }) => kind === 'deleted' && expireTime === undefined)) return [];
  return versions.filter((version) => version.kind === 'value').sort(compareWritten);
}

function merge(live: readonly ValueVersion[]): Value | undefined {
  return live.length === 0 ? undefined : live.map(({ value }) => value).reduce(mergeSessions);
}

function versionsOf(found: KeyState): readonly Version[] {
  return found.state === 'conflict' ? found.versions : found.state === 'found' ? [found.version] : [];
}

/** A linearizable bucket may not count downtime toward a TTL, so it can return a session after its expiration time. */
function unexpiredVersions(found: KeyState): readonly ValueVersion[] {
  return liveVersions(versionsOf(found)).filter(
    ({ expireTime }) => expireTime === undefined || expireTime.getTime() > Date.now(),
  );
}

function sessionOf(found: KeyState): SessionData | undefined {
  const live = unexpiredVersions(found);
  const session = merge(live)?.json<SessionData>();
  const expiresMs = Math.max(...live.map(({ expireTime }) => expireTime?.getTime() ?? 0));
  // A touch doesn't update the stored cookie. Saving the session with that outdated expiration time would destroy it.
  if (session?.cookie?.expires && expiresMs > 0) session.cookie.expires = new Date(expiresMs);
  return session;
}

/** Passes the result of `work` to the callback. Without a callback, a failure is reported as a process warning. */
function finish<Result>(callback: Callback<Result> | undefined, work: () => Promise<Result>): void {
  callbackify(work)(callback ?? warn);
}

function warn(error: unknown): void {
  if (error) process.emitWarning(`could not write a session: ${String(error)}`, 'KindredWarning');
}
