/**
 * Decides how far a membership change may proceed while disks are full. A node frees its space only in the cleanup phase, so a
 * change that waited for every replica to catch up could never relieve a full one.
 */

import type { ChangedPartition, ChangeStep } from '../../core/cluster-map/cluster-map.ts';
import { quorumOf } from '../../core/consistency-level.ts';
import type { DiskLevels } from '../../core/disk-reserve.ts';
import type { NodeId } from '../../core/identity.ts';
import type { RequiredCopies } from '../../repair/core/exchange.ts';
import type { PlannedMoves } from './planned-moves.ts';

/** A record that the replica `holder` has, and that the replica `full` has no space for. */
export interface MissingRecord extends Omit<ChangedPartition, 'partition'> {
  readonly full: NodeId;
  readonly holder: NodeId;
  readonly step: ChangeStep;
  /** The members that were declared lost. */
  readonly lost: readonly NodeId[];
}

const makeRoom = 'enlarge that disk or delete data';

/**
 * Returns the copies that other replicas must hold for the phase to end although `full` lacks the record. Returns `undefined` if
 * `full` must get the record. The nodes in the result include neither `full` nor `holder`.
 */
export function copiesToStayBehind(
  { full, holder, step, present, other, lost }: MissingRecord,
  regionOf: (node: NodeId) => string | undefined,
): readonly RequiredCopies[] | undefined {
  const [before, after] = step === 'cleanup' ? [other, present] : [present, other];
  if (!after.includes(full)) return [];
  const among = (nodes: readonly NodeId[], count: number): RequiredCopies => ({
    nodes: nodes.filter((node) => node !== full && node !== holder && !lost.includes(node)),
    count: nodes.includes(holder) ? count - 1 : count,
  });
  // The replicas that remain already meet the level of every acknowledged write. Only the last copy of a record must be saved.
  if (step === 'cleanup') return [among(after, 1)];
  // A read at ONE must still see a write at ALL.
  if (!before.includes(full)) return undefined;

  const inRegion = (nodes: readonly NodeId[], region: string | undefined): readonly NodeId[] =>
    nodes.filter((node) => regionOf(node) === region);
  const shrinks = (node: NodeId): boolean =>
    inRegion(after, regionOf(node)).length < inRegion(before, regionOf(node)).length;
  // An incoming replica gets every record, so it makes up for a departing one in its region. A departing replica that nothing makes up
  // for has its records checked in its own exchange with `full`. A lost one has no exchange, so it may have held any record.
  const departing = before.filter(
    (node) => (node === holder || lost.includes(node)) && !after.includes(node) && shrinks(node),
  );
  if (departing.length === 0) return [];
  // If a region loses all its replicas, its clients may read from any other region.
  const isVacated = departing.some((node) => inRegion(after, regionOf(node)).length === 0);
  const regions = new Set((isVacated ? after : departing).map((node) => regionOf(node)));
  return [after, ...[...regions].map((region) => inRegion(after, region))].map((nodes) =>
    // Every read quorum includes at least one of this many replicas.
    among(nodes, nodes.length - quorumOf(nodes.length) + 1),
  );
}

/**
 * Returns true if a member may copy partitions into its disk reserve, as far as replication may. Adding a node or lowering a
 * replication factor often moves a few partitions to the very nodes that it relieves.
 */
export function mayCopyIntoReserve(self: NodeId, changed: readonly ChangedPartition[]): boolean {
  const gained = changed.filter(({ present, other }) => other.includes(self) && !present.includes(self));
  const lost = changed.filter(({ present, other }) => present.includes(self) && !other.includes(self));
  return 2 * gained.length <= lost.length;
}

/** Warns about the members that a plan moves data to although they are short of disk space. */
export function lowDiskNotes({ members }: PlannedMoves, disks: Pick<DiskLevels, 'of'>): readonly string[] {
  return members
    .filter(({ node, gains }) => gains > 0 && disks.of(node) !== 'ok')
    .map(
      ({ node }) =>
        `${node} would receive partitions, but its disk is almost full, so the change may have to wait; if it does, ${makeRoom}, or replace ${node} with a node that has a larger disk`,
    );
}

/** Says how to unblock a change that is waiting for disk space. The cleanup phase can't be aborted. */
export function diskSpaceAdvice(step: ChangeStep): string {
  return step === 'cleanup'
    ? makeRoom
    : `${makeRoom}, or run "kindred cluster abort" and replace that node with one that has a larger disk`;
}
