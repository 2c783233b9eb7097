/**
 * Persists the state that tombstone collection relies on: completed anti-entropy exchanges, and fences. A fence is the minimum
 * watermark that a peer's store must have. The format must not change. The engine keys are:
 *
 *   0x07 0x01, owner class (class-bytes.ts), peer's node ID  the exchanges with that peer
 *   0x07 0x02, replica ID (8 bytes)                         the fence for that store
 *   0x07 0x03, peer's node ID                               the replica IDs that the peer has used
 *   0x07 0x04                                               what the exchanges cover (repair/core/coverage.ts), or an 8-byte map digest
 *   0x07 0x05                                               0 while an empty store is syncing, and then 1 (multi-region clusters only)
 *   0x07 0x06                                               0 or 1 while a store is rebuilding, and then its replica ID
 *   0x07 0x07                                               the progress of vector clock compaction (repair/core/complete-history.ts)
 *
 * The coverage and the progress are JSON. The other values are a format byte followed by 8-byte big-endian numbers (see repair/core/peer-exchanges.ts).
 *
 * Corrupt entries are ignored. Losing an exchange only delays collection, and a lost list of replica IDs is relearned from
 * handshakes. Losing a fence is harmful only if the peer is also restored from an old disk. Treating a corrupt fence as the highest
 * possible watermark would be worse, because one flipped bit on this node would make a healthy peer quarantine all its data.
 */

import { type NodeId, nodeId } from '../../core/identity.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import type { Fence } from '../core/stored-exchanges.ts';
import {
  exchangesKeptMax,
  type MaturingExchange,
  type PeerExchanges,
  type ReliedExchange,
} from '../core/stored-exchanges.ts';
import type { EngineOperation } from '../engine.ts';
import { number64, readNumber64, writeNumber64 } from '../number64.ts';
import { type Crc32, openValue, sealValue } from '../value-envelope.ts';
import { classBytes, readClass } from './class-bytes.ts';
import type { SharedStorage } from './store-dependencies.ts';

/** The stored history of anti-entropy exchanges with one peer, for one owner class. */
export interface StoredExchanges {
  readonly peer: NodeId;
  readonly ownerClass: OwnerClass;
  readonly kept: PeerExchanges;
}

export interface StoredExchangeLog {
  readonly comparisons: readonly StoredExchanges[];
  readonly fences: ReadonlyMap<number, Fence>;
  readonly stores: ReadonlyMap<NodeId, readonly number[]>;
}

/** See repair/store-state.ts. */
export type SyncState = 'syncing' | 'synced';

const prefix = 0x07;
const exchangeKind = 0x01;
const fenceKind = 0x02;
const storesKind = 0x03;
const coverageKind = 0x04;
const syncKind = 0x05;
const completeKind = 0x06;
const historyKind = 0x07;
const digestLength = 8;
const format = 1;
const numbersOfMaturing = 8;
const numbersOfRelied = 9;
const numbersOfFence = 4;

export class ExchangeStore {
  readonly #deps: SharedStorage;

  constructor(deps: SharedStorage) {
    this.#deps = deps;
  }

  /** Returns the coverage, or the digest of the only cluster map that the exchanges are valid for. Throws EngineError. */
  coverage(): string | Uint8Array | undefined {
    const payload = this.#payloadAt(coverageKind);
    return payload?.length === digestLength ? payload : payload && new TextDecoder().decode(payload);
  }

  /** The caller must first queue the removal of the exchanges that it no longer covers. Rejects with EngineError. */
  putCoverage(text: string): Promise<void> {
    return this.#putText(coverageKind, text);
  }

  /** Throws EngineError. */
  history(): string | undefined {
    const payload = this.#payloadAt(historyKind);
    return payload && new TextDecoder().decode(payload);
  }

  /** Resolves once the change is durable. Rejects with EngineError. */
  putHistory(text: string | undefined): Promise<void> {
    if (text !== undefined) return this.#putText(historyKind, text);
    return this.#deps.commit.write(
      { kind: 'delete', key: Uint8Array.of(prefix, historyKind) },
      { sync: true },
    );
  }

  /** Rejects with EngineError. */
  async read(): Promise<StoredExchangeLog> {
    const exchanges: StoredExchanges[] = [];
    const stores = new Map<NodeId, readonly number[]>();
    const fences = new Map<number, Fence>();
    const { engine, crc32 } = this.#deps;
    const range = { from: Uint8Array.of(prefix), to: Uint8Array.of(prefix + 1) };
    for await (const [key, value] of engine.entries(range)) {
      const payload = openValue(crc32, key, value);
      const numbers = payload === undefined ? undefined : numbersIn(payload);
      if (key[1] === exchangeKind && key.length > 3) {
        const kept = numbers === undefined ? undefined : exchangesIn(numbers);
        if (kept === undefined) continue;
        const { ownerClass, rest } = readClass(key.subarray(2));
        exchanges.push({ peer: nodeAt(rest, 0), ownerClass, kept });
      } else if (key[1] === fenceKind && key.length === 10) {
        const replicaId = readNumber64(key.subarray(2));
        const fence = numbers === undefined ? undefined : fenceIn(numbers);
        if (replicaId !== undefined && fence !== undefined) fences.set(replicaId, fence);
      } else if (key[1] === storesKind && key.length > 2 && numbers !== undefined) {
        stores.set(nodeAt(key, 2), numbers);
      }
    }
    return { comparisons: exchanges, fences, stores };
  }

  /** Rejects with EngineError. */
  putExchanges(
    { peer, ownerClass, kept }: StoredExchanges,
    options: { readonly sync: boolean },
  ): Promise<void> {
    const id = new TextEncoder().encode(peer);
    const numbers = [kept.maturing.length, kept.relied.length];
    for (const each of kept.maturing) numbers.push(...numbersOf(each));
    for (const each of kept.relied) numbers.push(...numbersOf(each), each.reliedAtMs);
    return this.#put(
      Uint8Array.of(prefix, exchangeKind, ...classBytes(ownerClass), ...id),
      numbers,
      options.sync,
    );
  }

  /** Resolves once the fence is durable. Rejects with EngineError. */
  putFence(replicaId: number, { process, mark }: Fence): Promise<void> {
    const key = Uint8Array.of(prefix, fenceKind, ...number64(replicaId));
    return this.#put(key, [process.replicaId, process.generation, process.openedAtMark, mark], true);
  }

  /** Resolves once the list is durable. Rejects with EngineError. */
  putStores(peer: NodeId, replicaIds: readonly number[]): Promise<void> {
    const key = Uint8Array.of(prefix, storesKind, ...new TextEncoder().encode(peer));
    return this.#put(key, replicaIds, true);
  }

  /**
   * Returns the store's sync state, or `undefined` if none has been saved. A corrupt entry counts as
   * `syncing`. Throws EngineError.
   */
  syncState(): SyncState | undefined {
    const state = this.#numberAt(syncKind);
    if (state === undefined) return undefined;
    return state === 1 ? 'synced' : 'syncing';
  }

  /** Resolves once the state is durable. Rejects with EngineError. */
  putSyncState(state: SyncState): Promise<void> {
    return this.#put(Uint8Array.of(prefix, syncKind), [state === 'synced' ? 1 : 0], true);
  }

  /** Returns the replica ID under which the store last finished a rebuild (repair/store-state.ts), 0 or 1. Throws EngineError. */
  completeStore(): number | undefined {
    return this.#numberAt(completeKind);
  }

  /** Resolves once the replica ID is durable. Rejects with EngineError. */
  putCompleteStore(replicaId: number): Promise<void> {
    return this.#put(Uint8Array.of(prefix, completeKind), [replicaId], true);
  }

  /** Returns `undefined` if the entry is missing, and 0 if it is corrupt. */
  #numberAt(kind: number): number | undefined {
    if (this.#deps.engine.get(Uint8Array.of(prefix, kind)) === undefined) return undefined;
    const payload = this.#payloadAt(kind);
    return (payload && numbersIn(payload)?.[0]) ?? 0;
  }

  /** Returns `undefined` if the entry is missing or corrupt. */
  #payloadAt(kind: number): Uint8Array | undefined {
    const { engine, crc32 } = this.#deps;
    const key = Uint8Array.of(prefix, kind);
    const stored = engine.get(key);
    return stored && openValue(crc32, key, stored);
  }

  #putText(kind: number, text: string): Promise<void> {
    const { commit, crc32 } = this.#deps;
    const key = Uint8Array.of(prefix, kind);
    const value = sealValue(crc32, key, new TextEncoder().encode(text));
    return commit.write({ kind: 'put', key, value }, { sync: true });
  }

  #put(key: Uint8Array, numbers: readonly number[], sync: boolean): Promise<void> {
    return this.#deps.commit.write(entryOf(this.#deps.crc32, key, numbers), { sync });
  }
}

/** Returns the write behind `ExchangeStore.putCompleteStore`, for a store that isn't open yet. */
export function completeStoreEntry(crc32: Crc32, replicaId: number): EngineOperation {
  return entryOf(crc32, Uint8Array.of(prefix, completeKind), [replicaId]);
}

function entryOf(crc32: Crc32, key: Uint8Array, numbers: readonly number[]): EngineOperation {
  const payload = new Uint8Array(1 + 8 * numbers.length);
  payload[0] = format;
  const view = new DataView(payload.buffer);
  let at = 1;
  for (const number of numbers) {
    writeNumber64(view, at, number);
    at += 8;
  }
  return { kind: 'put', key, value: sealValue(crc32, key, payload) };
}

function nodeAt(key: Uint8Array, offset: number): NodeId {
  return nodeId(new TextDecoder().decode(key.subarray(offset)));
}

function numbersIn(payload: Uint8Array): number[] | undefined {
  if (payload[0] !== format || payload.length % 8 !== 1) return undefined;
  const numbers: number[] = [];
  for (let at = 1; at < payload.length; at += 8) {
    const number = readNumber64(payload.subarray(at, at + 8));
    if (number === undefined) return undefined;
    numbers.push(number);
  }
  return numbers;
}

function numbersOf(each: MaturingExchange): number[] {
  const { startedAtMs, endedAtMs, process, peerMark, ownMark, ownMarkAtMs } = each;
  const { replicaId, generation, openedAtMark } = process;
  return [startedAtMs, endedAtMs, replicaId, generation, openedAtMark, peerMark, ownMark, ownMarkAtMs];
}

function exchangesIn(numbers: readonly number[]): PeerExchanges | undefined {
  const [maturingCount = -1, reliedCount = -1] = numbers;
  const length = 2 + maturingCount * numbersOfMaturing + reliedCount * numbersOfRelied;
  if (maturingCount < 0 || maturingCount > exchangesKeptMax) return undefined;
  if (reliedCount < 0 || reliedCount > exchangesKeptMax || length !== numbers.length) return undefined;
  const maturing: MaturingExchange[] = [];
  const relied: ReliedExchange[] = [];
  let at = 2;
  for (let i = 0; i < maturingCount; i++, at += numbersOfMaturing) maturing.push(maturingAt(numbers, at));
  for (let i = 0; i < reliedCount; i++, at += numbersOfRelied) {
    relied.push({ ...maturingAt(numbers, at), reliedAtMs: numbers[at + numbersOfMaturing] as number });
  }
  return { maturing, relied };
}

function maturingAt(numbers: readonly number[], at: number): MaturingExchange {
  const field = (index: number): number => numbers[at + index] as number;
  return {
    startedAtMs: field(0),
    endedAtMs: field(1),
    process: { replicaId: field(2), generation: field(3), openedAtMark: field(4) },
    peerMark: field(5),
    ownMark: field(6),
    ownMarkAtMs: field(7),
  };
}

function fenceIn(numbers: readonly number[]): Fence | undefined {
  if (numbers.length !== numbersOfFence) return undefined;
  const [id, generation, openedAtMark, mark] = numbers as [number, number, number, number];
  return { process: { replicaId: id, generation, openedAtMark }, mark };
}
