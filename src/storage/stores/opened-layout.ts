/** Checks the configured layout against the one that a store's data was written under. */

import type { NodeId } from '../../core/identity.ts';
import { corruptIdentity, IdentityError, type IdentityOptions } from './identity-format.ts';

/** The maximum number of layout changes to list in an error message. */
const changesShownMax = 5;

export interface OpenedLayout {
  /** The serialized layout to store. */
  readonly remember: string;
  /** The nodes that must be running with the same layout before this node can persist the layout. Usually empty. */
  readonly witnesses: readonly NodeId[];
}

/**
 * Returns the layout to store. Throws IdentityError if the configured layout would assign keys to nodes that don't have them, or
 * change a conflict policy. An empty node may adopt any layout, but it must first wait for other nodes to start (see
 * `layoutWitnesses`).
 */
export function layoutToServe(
  written: string | undefined,
  options: IdentityOptions,
  hasData: boolean,
): OpenedLayout | undefined {
  const decision = options.decideLayout?.(written);
  if (decision === undefined) return undefined;
  switch (decision.kind) {
    case 'serve':
      return { remember: decision.remember, witnesses: [] };
    case 'corrupt':
      throw corruptIdentity('layout', options);
    case 'reject': {
      const { changes, partitions, remember, remaining } = decision;
      if (!hasData) return { remember, witnesses: remaining.filter((node) => node !== options.nodeId) };
      const shown = changes.slice(0, changesShownMax).join(', ');
      const more = changes.length > changesShownMax ? `, and ${changes.length - changesShownMax} more` : '';
      if (partitions === 0)
        throw new IdentityError(
          'other-layout',
          `the data in ${options.path} was written under a different conflict policy: ${shown}${more}. The bucket's keys would be ` +
            'unreadable or lose values. The data was not modified. Undo the change on every node, and create another bucket instead',
        );
      throw new IdentityError(
        'other-layout',
        `the data in ${options.path} was written under a different layout: ${shown}${more}. ${partitions} of ` +
          `${options.partitionCount} partitions would be assigned to other nodes without their data, so acknowledged keys ` +
          'would be missing and deleted keys would return. The data was not modified. Stop all nodes, undo the change on each, and start ' +
          'them again. To change the members of a running cluster, see kindred cluster plan --help',
      );
    }
  }
}
