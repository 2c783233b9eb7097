/**
 * Asks the cluster whether a caller of the control API has the `administer` permission. The result is cached,
 * so that it remains available while no node is running.
 */

import { AccessServiceDefinition, Verb } from '../../gen/kindred/v1/access.ts';
import { ClusterClient } from '../../toolkit/client/client.ts';
import { CallFailure } from '../../toolkit/client/failure.ts';
import type { ClientTls } from '../../toolkit/client/secure-socket.ts';

export type Verdict =
  | { readonly kind: 'allowed' }
  | { readonly kind: 'denied'; readonly problem: string }
  /** No node is running, and there is no cached result for this caller. */
  | { readonly kind: 'unknown' };

const callMs = 15_000;
const recentMs = 5_000;
const callersMax = 100;

export class AdminCheck {
  readonly #endpoints: () => readonly string[];
  readonly #tls: ClientTls | undefined;
  readonly #verdicts = new Map<string | undefined, { readonly verdict: Verdict; readonly atMs: number }>();

  constructor(endpoints: () => readonly string[], tls: ClientTls | undefined) {
    this.#endpoints = endpoints;
    this.#tls = tls;
  }

  /** Like `current`, but accepts a result from the last few seconds. */
  async recent(authorization: string | undefined): Promise<Verdict> {
    const known = this.#verdicts.get(authorization);
    if (known !== undefined && performance.now() - known.atMs < recentMs) return known.verdict;
    return await this.current(authorization);
  }

  async current(authorization: string | undefined): Promise<Verdict> {
    const verdict = (await this.#ask(authorization)) ?? this.#verdicts.get(authorization)?.verdict;
    if (verdict === undefined) {
      // A caller can make its own check fail, so a failure must not grant anything while nodes are running.
      if (this.#endpoints().length === 0) return { kind: 'unknown' };
      return { kind: 'denied', problem: 'the nodes could not check your permissions; try again' };
    }
    this.#verdicts.delete(authorization);
    this.#verdicts.set(authorization, { verdict, atMs: performance.now() });
    if (this.#verdicts.size > callersMax) this.#verdicts.delete(this.#verdicts.keys().next().value);
    return verdict;
  }

  /** Returns undefined if no node responds. */
  async #ask(authorization: string | undefined): Promise<Verdict | undefined> {
    const endpoints = this.#endpoints();
    if (endpoints.length === 0) return undefined;
    // The prompt's token must not be used here, because it would give every caller the prompt's permissions.
    const token = authorization?.replace(/^bearer +/i, '');
    const client = new ClusterClient(endpoints, { timeoutMs: callMs, tls: this.#tls, token });
    try {
      const { grants, problem } = await client.query(AccessServiceDefinition, 'whoAmI', {});
      const isAdmin = grants.some(
        ({ verbs, bucket, keyPrefix }) =>
          verbs.includes(Verb.VERB_ADMINISTER) && bucket === '*' && keyPrefix.length === 0,
      );
      if (isAdmin) return { kind: 'allowed' };
      return {
        kind: 'denied',
        problem: problem || 'the Playground requires the administer permission on all buckets',
      };
    } catch (error) {
      if (error instanceof CallFailure) return undefined;
      throw error;
    } finally {
      client.close();
    }
  }
}
