/** One client's watch. It turns the records that `WatchRun` delivers into messages. */

import type { NodeContext } from '../../context/node-context.ts';
import { decodeRecord } from '../../core/causality/record-codec.ts';
import type { Strength } from '../../core/consistency-level.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { splitRecordKey } from '../../core/layout/record-key.ts';
import { Semaphore } from '../../env/async.ts';
import { crc32 } from '../../env/crc32.ts';
import { bytesOfName, nameOf } from '../../env/key-name.ts';
import type { FollowedChanges, RangeEntry } from '../../gen/kindred/peer/v1/peer.ts';
import { GetResponse, GetResponse_State } from '../../gen/kindred/v1/kv.ts';
import type { KeyChange, WatchResponse } from '../../gen/kindred/v1/watch.ts';
import { encodeMessage } from '../../grpc-server/encode-message.ts';
import { timestampOf } from '../../grpc-server/protobuf-time.ts';
import type { OpenStream, StreamingCall } from '../../grpc-server/service.ts';
import { getResponseOf } from '../../key-value/read-response.ts';
import type { ClientPoint, WatchTokens } from '../core/resume-point.ts';
import {
  mayBeOlder,
  nothingSent,
  type SentState,
  type SentStates,
  sentAgain,
  withoutReplicated,
  withSent,
} from '../core/sent-states.ts';
import type { WatchHub } from '../watch-hub.ts';
import type { MemoryHolder, Transfer, WatchMemory } from '../watch-memory.ts';
import { silentMsMax } from '../watch-round.ts';
import { WatchRun } from '../watch-run.ts';
import type { Watcher, WatchMessage, WatchRequest } from '../watcher.ts';
import type { ExpiringState } from './expiring-keys.ts';
import { ExpiryEvents } from './expiry-events.ts';
import { isLinearizable, type SharedReads } from './shared-reads.ts';
import type { PacedTransfer, WatchQuotas } from './watch-quota.ts';

export interface ClientWatchDependencies extends Pick<NodeContext, 'env' | 'clusterTime' | 'tokens'> {
  readonly hub: WatchHub;
  readonly watchTokens: WatchTokens;
  readonly reads: SharedReads;
  /** The memory for the batches that replicas return. */
  readonly batches: WatchMemory;
  /** The memory for the values that leaders return. */
  readonly values: WatchMemory;
  readonly quotas: WatchQuotas;
  readonly onStalled: () => void;
  readonly onClosed: (call: StreamingCall<WatchResponse>) => void;
}

export interface ClientWatchOptions extends WatchRequest {
  readonly resume: ClientPoint | undefined;
  readonly strength: Strength;
  readonly bucket: Bucket;
  /** The scope of the resume tokens. */
  readonly scope: Uint8Array;
  readonly omitData: boolean;
  readonly reportExpiry: boolean | undefined;
}

interface KeyState {
  readonly key: Uint8Array;
  readonly state: GetResponse;
  readonly bytes: number;
  /** Not set for a linearizable key. */
  readonly summary?: SentState | undefined;
}

/** The initial and maximum number of concurrent linearizable reads per watch. */
const readsFirst = 4;
const readsMax = 32;
/** The target size of a message. A larger change is sent on its own. */
const partBytes = 256 * 1024;

export class ClientWatch implements Watcher, MemoryHolder, OpenStream {
  readonly #deps: ClientWatchDependencies;
  readonly #call: StreamingCall<WatchResponse>;
  readonly #run: WatchRun;
  readonly #bucket: Bucket;
  readonly #omitData: boolean;
  readonly #reportExpiry: boolean | undefined;
  /** The scope and the token are strings, which take much less memory than byte arrays. See `nameOf`. */
  readonly #scope: string;
  /** The watch's position as of the last message sent. The first message has no changes, so it sets this before any other needs it. */
  #token = '';
  #knownUntil = 0;
  #sent: SentStates;
  /** What the client had received before the current replicas took over. It is set while they may lack some of that. */
  #sentBefore: SentStates | undefined;
  /** The monotonic time at which the last message was sent. */
  #reportedAtMs = 0;
  /** The monotonic time at which the message that is waiting for the client was sent. */
  #sentAtMs: number | undefined;
  #closing: AbortController | undefined;
  readonly #expiry: { readonly events: ExpiryEvents; readonly sending: Semaphore } | undefined;

  constructor(
    dependencies: ClientWatchDependencies,
    options: ClientWatchOptions,
    call: StreamingCall<WatchResponse>,
  ) {
    this.#deps = dependencies;
    this.#call = call;
    this.#bucket = options.bucket;
    this.#omitData = options.omitData;
    this.#reportExpiry = options.reportExpiry;
    this.#scope = nameOf(options.scope);
    this.#sent = options.resume?.sent ?? nothingSent;
    if (options.reportExpiry === true)
      this.#expiry = { events: this.#expiryEvents(options.strength), sending: new Semaphore(1) };
    this.#run = new WatchRun(dependencies.hub, options, this);
  }

  start(): void {
    this.#run.start();
    this.#call.keepOpen(this);
  }

  close(): void {
    this.#run.stop();
    this.#expiry?.events.stop();
    this.#closing?.abort();
    this.#deps.onClosed(this.#call);
  }

  fail(error: unknown): void {
    this.#call.abort(error);
  }

  isOpen(): boolean {
    return !this.#call.cancelled;
  }

  get signal(): AbortSignal {
    this.#closing ??= new AbortController();
    if (!this.isOpen()) this.#closing.abort();
    return this.#closing.signal;
  }

  get connection(): object | undefined {
    return this.#call.connection;
  }

  get blockedSinceMs(): number | undefined {
    return this.#sentAtMs === undefined ? undefined : Math.max(this.#sentAtMs, this.#call.movedMs);
  }

  disconnect(): void {
    this.#sentAtMs = undefined;
    this.#deps.onStalled();
    this.#call.reset();
  }

  #expiryEvents(strength: Strength): ExpiryEvents {
    return new ExpiryEvents({
      keys: this.#deps.reads.expiringKeys(this.#bucket, strength),
      send: async (take) => {
        await this.#deps.hub.deliveries.enter();
        await this.#inTurn(() => this.#sendExpired(take()));
      },
      onError: (error) => this.fail(error),
    });
  }

  transfer(transfer: Transfer<FollowedChanges>): Promise<void> {
    const { batches, reads } = this.#deps;
    if (this.#call.rights?.isCounted !== true) return batches.transfer(this, transfer);
    const costOf = ({ entries, skippedBytes = 0 }: FollowedChanges): number => {
      // A linearizable key is charged when it is read from its leader.
      if (entries.length === 0 || isLinearizable(reads.current(this.#bucket))) return skippedBytes;
      return entries.reduce(
        (sum, { key, record }) => sum + key.length + (this.#omitData ? 0 : record.length),
        skippedBytes,
      );
    };
    return this.#transfer(batches, { ...transfer, costOf });
  }

  #transfer<Batch>(memory: WatchMemory, transfer: PacedTransfer<Batch>): Promise<void> {
    const { rights } = this.#call;
    if (rights?.isCounted !== true) return memory.transfer(this, transfer);
    const signalOf = (): AbortSignal => this.signal;
    const watch = {
      rights,
      bucket: this.#bucket.name,
      get signal() {
        return signalOf();
      },
    };
    return this.#deps.quotas.transfer(watch, transfer, (paced) => memory.transfer(this, paced));
  }

  async notify(message: WatchMessage): Promise<void> {
    const { entries, isGap } = message;
    // A leader never returns an older state.
    if (isLinearizable(this.#deps.reads.current(this.#bucket)) && entries.length > 0)
      return await this.#inTurn(() => this.#sendFromLeaders(message));
    const states = entries.map((entry) => this.#stateOf(entry));
    const summaries = states.flatMap(({ summary }) => summary ?? []);
    if (!this.#admit(summaries, message)) return this.#run.restart();
    await this.#inTurn(() => {
      if (isGap) this.#expiry?.events.clear();
      return this.#sendStates(states, message, true);
    });
  }

  /** Records the states as sent, unless one of them may take its key back in time. */
  #admit(states: readonly SentState[], { isFirst, isGap, isReplayed, knownUntil }: WatchMessage): boolean {
    const nowMicros = this.#deps.clusterTime.nowMicros();
    let sent = isGap ? nothingSent : this.#sent;
    if (isReplayed) {
      const before = isFirst ? sent : (this.#sentBefore ?? sent);
      this.#sentBefore = before;
      if (states.some((state) => mayBeOlder(before, state))) return false;
    } else {
      sent =
        this.#sentBefore === undefined ? withoutReplicated(sent, knownUntil) : sentAgain(sent, nowMicros);
      this.#sentBefore = undefined;
    }
    this.#sent = withSent(sent, states, nowMicros);
    return true;
  }

  /** Keeps changes and expiry events from overtaking each other. */
  #inTurn(send: () => Promise<void>): Promise<void> {
    return this.#expiry?.sending.run(send) ?? send();
  }

  /** Reads large linearizable values a few at a time, because they stay in memory until the client receives them. */
  async #sendFromLeaders(message: WatchMessage): Promise<void> {
    const { reads, values } = this.#deps;
    const { entries, isListed } = message;
    const reader = { bucket: this.#bucket, omitData: this.#omitData, isOpen: () => this.isOpen() };
    let width = readsFirst;
    for (let from = 0; from < entries.length && this.isOpen(); ) {
      const keys = entries.slice(from, from + width).map(({ key }) => key);
      from += keys.length;
      await this.#transfer<readonly KeyState[]>(values, {
        read: async () => {
          const states = await Promise.all(keys.map((key) => reads.fromLeader(reader, key, isListed)));
          // A state is missing only if the watch has ended.
          if (!states.every((state) => state !== undefined)) return undefined;
          return states.map((state, at) => {
            const key = keys[at] as Uint8Array;
            return { key, state, bytes: key.length + encodeMessage(GetResponse, state).length };
          });
        },
        bytesOf: totalBytes,
        costOf: totalBytes,
        waiting: () => this.#keepAlive(),
        send: (states) => {
          width =
            totalBytes(states) < partBytes / 2 ? Math.min(readsMax, width * 2) : Math.max(1, width >> 1);
          return this.#sendStates(states, message, from === entries.length);
        },
      });
    }
  }

  /** Only the last message of a batch has the new token, so that a client that resumes earlier gets the whole batch again. */
  async #sendStates(states: readonly KeyState[], message: WatchMessage, isLast: boolean): Promise<void> {
    const { isListed, isReplayed: replayed } = message;
    let changes: KeyChange[] = [];
    let length = 0;
    for (const { key, state, bytes, summary } of states) {
      if (isListed && state.state === GetResponse_State.STATE_ABSENT) continue;
      this.#expiry?.events.sent(key, state);
      if (length > 0 && length + bytes > partBytes) {
        // The old token doesn't cover these states, so it must not take the watch to another replica.
        if (summary !== undefined) this.#moveTo({ ...this.#point, others: [] });
        await this.#send(changes);
        changes = [];
        length = 0;
      }
      changes.push({ key: splitRecordKey(key), state: { ...state, report: undefined }, replayed });
      length += bytes;
    }
    if (isLast) {
      this.#moveTo({ ...message.point, sent: this.#sent, mayExpire: this.#expiry?.events.isIdle !== true });
      this.#knownUntil = message.knownUntil;
      await this.#send(changes, message.isGap, message.isSynced);
    } else if (changes.length > 0) await this.#send(changes);
  }

  get #point(): ClientPoint {
    return this.#deps.watchTokens.decode(bytesOfName(this.#token), bytesOfName(this.#scope), '');
  }

  #moveTo(point: ClientPoint): void {
    this.#token = nameOf(this.#deps.watchTokens.encode(point, bytesOfName(this.#scope)));
  }

  async #sendExpired(states: readonly ExpiringState[]): Promise<void> {
    const changes = states.map(({ name, context }) => ({
      key: splitRecordKey(bytesOfName(name)),
      // The context of the read that found the expiry could cover versions that the watch has yet to send.
      state: GetResponse.create({ state: GetResponse_State.STATE_ABSENT, context: bytesOfName(context) }),
      replayed: false,
    }));
    if (changes.length > 0) await this.#send(changes);
  }

  async #send(changes: KeyChange[], gap = false, synced = false): Promise<void> {
    this.#reportedAtMs = this.#deps.env.clock.monotonicMs();
    this.#sentAtMs = this.#reportedAtMs;
    await this.#call.send(this.#responseOf(changes, gap, synced));
    this.#sentAtMs = undefined;
  }

  /** Sends a heartbeat if one is due. `WatchRound` sends none while one of its batches is being delivered. */
  #keepAlive(): void {
    const nowMs = this.#deps.env.clock.monotonicMs();
    if (nowMs - this.#reportedAtMs < silentMsMax) return;
    this.#reportedAtMs = nowMs;
    void this.#call.send(this.#responseOf([], false, false));
  }

  #responseOf(changes: KeyChange[], gap: boolean, synced: boolean): WatchResponse {
    const completeUntil = this.#knownUntil === 0 ? undefined : timestampOf(this.#knownUntil);
    const resumeToken = bytesOfName(this.#token);
    const catchingUp = this.#run.isCatchingUp || undefined;
    return { changes, gap, synced, catchingUp, reportExpiry: this.#reportExpiry, completeUntil, resumeToken };
  }

  #stateOf({ key, record }: RangeEntry): KeyState {
    const { tokens } = this.#deps;
    const view = {
      recordKey: key,
      nowMicros: this.#deps.clusterTime.nowMicros(),
      onConflict: 'return-all',
      omitData: this.#omitData,
    } as const;
    const decoded = record.length === 0 ? undefined : decodeRecord(record, crc32);
    const summary = decoded && { key: crc32(key), record: decoded };
    const state = getResponseOf(decoded, undefined, view, tokens);
    return { key, state, bytes: key.length + record.length, summary };
  }
}

function totalBytes(states: readonly KeyState[]): number {
  return states.reduce((sum, { bytes }) => sum + bytes, 0);
}
