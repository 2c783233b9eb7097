/**
 * Decides what a rewind does with one key. A merge can't undo a write, because the live clock covers the saved version. A rewind
 * therefore compares what a reader would see, and makes new writes. The decision depends only on the two states, so a rerun
 * continues where an earlier run stopped.
 */

import { equalBytes } from '../../core/bytes.ts';

/** One version of a key, as a reader sees it. Equal contents have equal `bytes`. */
export interface Content {
  readonly kind: 'value' | 'crdt' | 'deletion';
  readonly bytes: Uint8Array;
  readonly expiresAtMicros: number | undefined;
}

export interface KeyState {
  /** The siblings in any order. The list is empty if the key is absent or has expired. */
  readonly contents: readonly Content[];
  /** True if a version has an expiration time, even one that has passed. */
  readonly hasTtl: boolean;
}

export interface RewindRules {
  readonly isLinearizable: boolean;
  readonly missingOnly: boolean;
  readonly deleteNew: boolean;
  /** False if the cluster can't confirm its time. The saved state then includes the values that have expired. */
  readonly isTimeKnown: boolean;
}

export type RewindStep =
  | { readonly kind: 'unchanged' }
  /** The key differs, but the options exclude it. */
  | { readonly kind: 'kept' }
  /** The key may be a lock. Writing it could take the lock from its holder, or return it to a holder that is gone. */
  | { readonly kind: 'skipped' }
  /** The backup has a CRDT and a plain value as siblings. Only a race can create that state. */
  | { readonly kind: 'impossible' }
  /** The saved value may have expired. Writing it would then erase the live value. */
  | { readonly kind: 'undated' }
  | { readonly kind: 'created' | 'replaced' | 'deleted' };

export function decideRewind(saved: KeyState, live: KeyState, rules: RewindRules): RewindStep {
  if (isSameState(saved, live)) return { kind: 'unchanged' };
  const [wasAbsent, isAbsent] = [saved.contents.length === 0, live.contents.length === 0];
  if ((rules.missingOnly && !isAbsent) || (wasAbsent && !rules.deleteNew)) return { kind: 'kept' };
  if (rules.isLinearizable && (saved.hasTtl || live.hasTtl)) return { kind: 'skipped' };
  if (wasAbsent) return { kind: 'deleted' };
  if (saved.hasTtl && !rules.isTimeKnown) return { kind: 'undated' };
  if (hasCrdt(saved) && saved.contents.length > 1) return { kind: 'impossible' };
  return { kind: isAbsent ? 'created' : 'replaced' };
}

/** Equal siblings count once, because a retried write can leave a duplicate. */
export function isSameState(a: KeyState, b: KeyState): boolean {
  return hasAll(a.contents, b.contents) && hasAll(b.contents, a.contents);
}

function hasAll(contents: readonly Content[], wanted: readonly Content[]): boolean {
  return wanted.every(({ kind, bytes, expiresAtMicros }) =>
    contents.some(
      (one) => one.kind === kind && one.expiresAtMicros === expiresAtMicros && equalBytes(one.bytes, bytes),
    ),
  );
}

function hasCrdt({ contents }: KeyState): boolean {
  return contents.some(({ kind }) => kind === 'crdt');
}
