/**
 * Checks convergence: at the end of the run, all replicas of a key hold identical, uncorrupted bytes, and the final reads agree. A
 * tombstone that is old enough for anti-entropy to ignore counts as absent, because only some replicas may have collected it.
 *
 * Final reads that start after a read at ALL must return the same versions, with two exceptions. A write with an unknown outcome
 * may arrive late and supersede other versions, and a value may expire.
 *
 * Not checked: that repair stops (`resources-at-rest`), and how long convergence takes. If the disks can't be inspected, only the
 * reads are compared.
 */

import { attemptText, violationOf } from './attempt-text.ts';
import type { DotName, KeyHistory, RunHistory, Violation } from './history.ts';
import { type DoneRead, type KnownVersions, knownVersions } from './known-versions.ts';

const name = 'replicas-converge';

export function replicasConverge(key: KeyHistory, run: RunHistory): readonly Violation[] {
  const violations: Violation[] = [];
  const holders = new Map<string, string[]>();
  for (const { node, record, isAged } of key.replicas) {
    const text = record === undefined || isAged === true ? 'nothing' : record;
    const nodes = holders.get(text);
    if (nodes === undefined) holders.set(text, [node]);
    else nodes.push(node);
  }
  const corrupt = holders.get('corrupt');
  if (corrupt !== undefined) {
    const message = `the record is still corrupt on ${corrupt.join(', ')} at the end`;
    violations.push(violationOf(name, key, [], run.endedMs, message));
    holders.delete('corrupt');
  }
  if (holders.size > 1) {
    const parts = [...holders].map(
      ([record, nodes]) => `${nodes.join(', ')}: ${describe(key, nodes[0] as string, record)}`,
    );
    const message = `the replicas differ at the end: ${parts.join('; ')}`;
    violations.push(violationOf(name, key, [], run.endedMs, message));
  }
  const known = knownVersions(key);
  let reference: DoneRead | undefined;
  for (const read of known.doneReads) {
    if (!read.final) continue;
    if (reference !== undefined && read.invokedMs >= reference.returnedMs) {
      const difference = differenceOf(known, reference, read);
      if (difference !== undefined) {
        const message = `${attemptText(reference)} and ${attemptText(read)} do not agree: ${difference}`;
        violations.push(violationOf(name, key, [reference, read], read.returnedMs, message));
      }
    }
    if (read.level === 'all' && (reference === undefined || read.invokedMs >= reference.returnedMs))
      reference = read;
  }
  return violations;
}

function describe(key: KeyHistory, node: string, record: string): string {
  const state = key.replicas.find((replica) => replica.node === node);
  const dots = state?.versions.map((version) => version.dot).join(' ') ?? '';
  return record === 'nothing' ? 'nothing' : `${record.length / 2} bytes with the versions {${dots}}`;
}

function differenceOf(known: KnownVersions, first: DoneRead, second: DoneRead): string | undefined {
  const before = new Set(first.outcome.versions.map((version) => version.dot));
  const after = new Set(second.outcome.versions.map((version) => version.dot));
  const done = new Set(known.doneWrites.map((write) => write.outcome.dot));
  let arrived = false;
  for (const dot of after) {
    if (before.has(dot)) continue;
    arrived = true;
    if (done.has(dot) && !mayHide(known, dot)) return `${dot} is shown only by the second`;
  }
  // An unobserved deletion may explain why the key is absent.
  if (arrived || (after.size === 0 && known.unseen.length > 0)) return undefined;
  for (const dot of before)
    if (!after.has(dot) && !mayHide(known, dot)) return `${dot} is shown only by the first`;
  return undefined;
}

function mayHide(known: KnownVersions, dot: DotName): boolean {
  return known.byDot.get(dot)?.mayBeHidden ?? false;
}
