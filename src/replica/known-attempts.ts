/** Reports what this replica knows about a key's write attempts, from its record and its request history. */

import type { VersionedRecord } from '../core/causality/record.ts';
import { hasUnlistedWrites, type RequestHistory } from '../core/causality/request-history.ts';
import { findAttempt } from '../core/causality/request-memory.ts';
import { storeOf } from '../core/identity.ts';
import type { AttemptStore } from '../storage/stores/attempt-store.ts';
import type { KnownWrite } from './core/write-outcome.ts';
import type { CurrentRecord, PendingRecords } from './pending-records.ts';
import type { RecordPlace } from './record-cache.ts';

export interface KnownAttemptsDependencies {
  readonly requests: RequestHistory;
  readonly gaps: Pick<AttemptStore, 'hasGap' | 'sync'>;
  readonly identity: { readonly replica: number };
}

/** The methods throw EngineError. */
export class KnownAttempts {
  readonly #deps: KnownAttemptsDependencies;
  readonly #pending: PendingRecords;

  constructor(dependencies: KnownAttemptsDependencies, pending: PendingRecords) {
    this.#deps = dependencies;
    this.#pending = pending;
  }

  find(key: RecordPlace, requestId: Uint8Array): KnownWrite {
    const onDisk = this.#findIn(key, requestId, this.#pending.stored(key.partition, key.recordKey));
    // Check pending writes too, because the client may have timed out waiting for a slow disk.
    const stored = onDisk.kind === 'unseen' ? this.#pending.storing(key.recordKey) : undefined;
    if (stored === undefined) return onDisk;
    const found = this.#findIn(key, requestId, this.#pending.current(key.partition, key.recordKey));
    return found.kind === 'found' ? { ...found, stored } : found;
  }

  /** See `RequestHistory.addImport`. Resolves when the entry is durable. */
  noteImport(recordKey: Uint8Array, changedAt: number): Promise<void> {
    const synced = this.#deps.gaps.sync();
    this.#deps.requests.addImport(recordKey, changedAt);
    return synced;
  }

  /** Returns false if no replica that a quorum read has asked can have replaced an attempt with this ID. `found` is what it has returned. */
  mayBeRetry(key: RecordPlace, requestId: Uint8Array, found: VersionedRecord | undefined): boolean {
    const { requests, gaps } = this.#deps;
    const { recordKey, partition } = key;
    if (requests.lacksWrites(recordKey) || requests.attemptsAt(recordKey, requestId).length > 0) return true;
    const hasGap = gaps.hasGap;
    if (found === undefined && !hasGap) return false;
    const current = this.#pending.current(partition, recordKey);
    const own = current.kind === 'found' ? current.record : undefined;
    if (found !== undefined && hasUnlistedWrites(own, found)) return true;
    if (own === undefined) return false;
    return findAttempt(own, requestId) !== undefined || (hasGap && requests.mayHaveReplaced(own));
  }

  #findIn({ recordKey }: RecordPlace, requestId: Uint8Array, current: CurrentRecord): KnownWrite {
    if (current.kind === 'corrupt') return current;
    const { requests: memory, gaps, identity } = this.#deps;
    const record = current.kind === 'found' ? current.record : undefined;
    const attempt = record && findAttempt(record, requestId, { memory, recordKey });
    if (attempt === undefined) {
      const hasGap = record !== undefined && gaps.hasGap && memory.mayHaveReplaced(record);
      return memory.isImported(recordKey)
        ? { kind: 'unseen', hasGap, isImported: true }
        : { kind: 'unseen', hasGap };
    }
    const { dot, fingerprint, outrankedAt } = attempt;
    const isOwn = storeOf(dot.replica) === storeOf(identity.replica);
    return { kind: 'found', dot, fingerprint, outrankedAt, isOwn };
  }
}
