/** Ensures that new revisions of linearizable keys are higher than the revisions of imported records. */

import type { ClusterMap } from '../core/cluster-map/cluster-map.ts';
import { invalid, OperationError } from '../core/failure.ts';
import { restorableRevisionMax, revisionFloor } from '../core/linearizable/revision-floor.ts';
import type { CallerRights } from '../grpc-server/core/caller-rights.ts';
import { accepted } from '../reconfiguration/admin/accepted-change.ts';
import type { DecidedMap } from '../reconfiguration/admin/administration.ts';
import type { ClusterAdministration } from '../reconfiguration/admin/cluster-administration.ts';

export class RevisionAdvance {
  readonly #administration: Pick<ClusterAdministration, 'advanceRevisions'>;
  readonly #layout: { readonly map: Pick<ClusterMap, 'roundsFrom'> };
  #advancing: Promise<DecidedMap> | undefined;

  constructor(
    administration: Pick<ClusterAdministration, 'advanceRevisions'>,
    layout: { readonly map: Pick<ClusterMap, 'roundsFrom'> },
  ) {
    this.#administration = administration;
    this.#layout = layout;
  }

  /**
   * Resolves once all future revisions are guaranteed to be higher than `imported`. This may require a cluster map change, in which
   * case concurrent calls wait for the same change. The change affects all buckets, so it needs the same permission as
   * `AdvanceRevisions`. Rejects with OperationError.
   */
  async pass(revision: number, rights?: CallerRights): Promise<void> {
    while (revision > revisionFloor(this.#layout.map.roundsFrom)) {
      const rejection = rights?.rejection('operate', { kind: 'cluster' });
      if (rejection !== undefined) throw new OperationError(rejection);
      // Check this here, so that one such record doesn't fail the others that wait for the same change.
      if (revision > restorableRevisionMax)
        throw invalid('clock', `has the revision ${revision}, but the limit is ${restorableRevisionMax}`);
      this.#advancing ??= accepted(this.#administration.advanceRevisions(revision)).finally(() => {
        this.#advancing = undefined;
      });
      const { map } = await this.#advancing;
      if (revisionFloor(map.roundsFrom) >= revision) return;
    }
  }
}
