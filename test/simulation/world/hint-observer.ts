/**
 * `hint-kept-until-confirmed`: when a node removes a hint, the target holds its contents on stable storage. Anti-entropy would
 * otherwise hide a hint that was dropped too early.
 *
 * Not checked if the target lost its disk or its record is corrupt. Also not checked with a short grace period, where hints expire
 * and `acknowledged-not-lost` applies instead.
 */

import { crc32 } from 'node:zlib';
import type { VersionedRecord } from '../../../src/core/causality/record.ts';
import { splitRecordKey } from '../../../src/core/layout/record-key.ts';
import { decodeHint } from '../../../src/storage/stores/hint-format.ts';
import { openValue } from '../../../src/storage/value-envelope.ts';
import type { MemoryLoss, Violation } from '../../checkers/history.ts';
import { allWrites } from '../../checkers/history.ts';
import { textOfKey } from '../../workload/key-text.ts';
import { openedRecord } from './disk-observer.ts';
import type { SimulatedDisk } from './simulated-disk.ts';

export interface HintObserverDependencies {
  readonly disks: ReadonlyMap<string, Pick<SimulatedDisk, 'onHintRemoved' | 'durableNow'>>;
  /** Returns true if the node is currently a replica of the key. Hints for former replicas may be dropped. */
  readonly isReplica: (node: string, bucket: string, key: string) => boolean;
  readonly engineKeyOf: (bucket: string, key: string) => Uint8Array;
  /** Appended to during the run. */
  readonly memoryLosses: readonly MemoryLoss[];
  readonly nowMs: () => number;
}

export class HintObserver {
  readonly violations: Violation[] = [];
  readonly #deps: HintObserverDependencies;

  constructor(dependencies: HintObserverDependencies) {
    this.#deps = dependencies;
    for (const [holder, disk] of dependencies.disks) {
      disk.onHintRemoved((key, sealed) => this.#removed(holder, key, sealed));
    }
  }

  #removed(holder: string, hintKey: Uint8Array, sealed: Uint8Array): void {
    const payload = openValue(crc32, hintKey, sealed);
    const hint = payload === undefined ? undefined : decodeHint(payload);
    const hinted = hint === undefined ? undefined : openedRecord(hint.record);
    if (hinted === undefined) return;
    const nameEnd = 2 + (hintKey[1] as number);
    const target = new TextDecoder().decode(hintKey.subarray(2, nameEnd));
    const { memoryLosses, disks, isReplica, engineKeyOf, nowMs } = this.#deps;
    if (memoryLosses.some(({ node, lost }) => node === target && lost !== 'unsynced')) return;
    const name = splitRecordKey(hintKey.subarray(nameEnd));
    const key = textOfKey(name);
    if (!isReplica(target, name.bucket, key)) return;
    const engineKey = engineKeyOf(name.bucket, key);
    const stored = disks.get(target)?.durableNow(engineKey);
    const bytes = stored === undefined ? undefined : openValue(crc32, engineKey, stored);
    if (stored !== undefined && bytes === undefined) return;
    const held = bytes === undefined ? undefined : openedRecord(bytes);
    const missing = hinted.versions.find(({ dot }) => held === undefined || !knows(held, dot));
    if (missing === undefined) return;
    const { replica, epoch, counter } = missing.dot;
    this.violations.push({
      checker: 'hint-kept-until-confirmed',
      message: `${holder} removed its hint for ${target} of ${name.bucket}/${key}, and ${target} does not hold ${replica}/${epoch}/${counter} on stable storage`,
      bucket: name.bucket,
      key,
      attempts: [],
      atMs: nowMs(),
    });
  }
}

function knows(
  { clock, versions }: VersionedRecord,
  dot: VersionedRecord['versions'][number]['dot'],
): boolean {
  const isSame = (one: typeof dot): boolean => one.replica === dot.replica && one.epoch === dot.epoch;
  return (
    clock.some((entry) => isSame(entry) && entry.counter >= dot.counter) ||
    // A compacted entry also covers the replica's earlier epochs.
    clock.some(
      (entry) => entry.counter === allWrites && entry.replica === dot.replica && entry.epoch > dot.epoch,
    ) ||
    versions.some((version) => isSame(version.dot) && version.dot.counter === dot.counter)
  );
}
