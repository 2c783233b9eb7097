/** Enforces the cluster map's access policy and reports violations. */

import {
  type AccessMode,
  type AccessPolicy,
  adminRole,
  type Grant,
  type Quota,
} from '../core/cluster-map/access-policy.ts';
import type { Failure } from '../core/failure.ts';
import { permissionText, type Target, type Verb } from '../core/permission.ts';
import type { Clock } from '../env/env.ts';
import type {
  CallerDescription,
  CallerRights,
  PresentedCredentials,
  QuotaAccount,
} from '../grpc-server/core/caller-rights.ts';
import type { AccessObserver } from './access-observer.ts';
import { isToken, tokenIdOf } from './bearer-token.ts';
import { AccessTable } from './core/access-table.ts';
import {
  bearerToken,
  type IdentifiedCaller,
  identifyCaller,
  rejectionOfCaller,
  rejectionOfUnknown,
  type VerifiedToken,
} from './core/identify-caller.ts';
import type { JwtVerifier } from './jwt-verifier.ts';
import { Quotas } from './quotas.ts';

export interface AccessControlDependencies {
  readonly clock: Clock;
  /** The current cluster map and the members that share the quotas. To change the policy, replace the `access` object. */
  readonly layout: {
    readonly map: { readonly clusterId: string; readonly access?: AccessPolicy | undefined };
    readonly members: { readonly length: number };
  };
  readonly observer: Pick<AccessObserver, 'rejected' | 'operationStarted' | 'bytesTransferred'>;
  /** Verifies an identity provider's tokens. Without it, JWTs aren't accepted. */
  readonly jwt?: Pick<JwtVerifier, 'verify' | 'resultOf' | 'revision'> | undefined;
}

export interface AccessControlOptions {
  /** Grants all permissions to callers on the loopback interface. */
  readonly trustLoopback: boolean;
  /** Rejects callers without a certificate or a valid token even if the policy is not enforced. */
  readonly requiresCredentials?: boolean;
}

/** Tells whether the cluster may have a newer policy than this node. See `MapFreshness`. */
export interface PolicyFreshness {
  doubt(): Failure | undefined;
  expiry(): Failure | undefined;
}

export class AccessControl {
  /** Replaced once the node has peers. */
  freshness: PolicyFreshness = { doubt: () => undefined, expiry: () => undefined };
  readonly dependencies: AccessControlDependencies;
  readonly options: AccessControlOptions;
  readonly quotas: Quotas;
  #policy: AccessPolicy | undefined;
  #table: AccessTable | undefined;

  constructor(dependencies: AccessControlDependencies, options: AccessControlOptions) {
    this.dependencies = dependencies;
    this.options = options;
    this.quotas = new Quotas(() => dependencies.layout.members.length);
  }

  get table(): AccessTable | undefined {
    const { access: policy, clusterId } = this.dependencies.layout.map;
    if (policy !== this.#policy) {
      this.#policy = policy;
      this.#table = policy && new AccessTable(policy, clusterId);
    }
    return this.#table;
  }

  /** Returns a promise that resolves once the caller's JWT is verified, or undefined if there is nothing to wait for. */
  verify(authorization: string | undefined): Promise<void> | undefined {
    const { jwt } = this.dependencies;
    if (jwt === undefined || authorization === undefined) return undefined;
    const text = bearerToken(authorization);
    return text === '' || tokenIdOf(text) !== undefined ? undefined : jwt.verify(text);
  }

  rightsOf(shown: PresentedCredentials): CallerRights {
    return new PresentedCaller(this, shown);
  }
}

/** The rights of one caller. An instance may serve many calls, and the policy may change between them. */
class PresentedCaller implements CallerRights {
  readonly #control: AccessControl;
  readonly #shown: PresentedCredentials;
  readonly #isTrusted: boolean;
  /** The policy that `#known` was computed from. */
  #table: AccessTable | undefined;
  #known: IdentifiedCaller | undefined;
  /** The last successful JWT result, and the verifier's revision at that time. */
  #verified: VerifiedToken | undefined;
  #revision: number | undefined;

  constructor(control: AccessControl, shown: PresentedCredentials) {
    this.#control = control;
    this.#shown = shown;
    this.#isTrusted = control.options.trustLoopback && isLoopbackAddress(shown.address);
  }

  get isAuthenticated(): boolean {
    const table = this.#enforcedTable();
    return table?.mode !== 'enforce' || this.#identify(table).kind === 'known';
  }

  objection(): Failure | undefined {
    const table = this.#enforcedTable();
    if (table?.mode !== 'enforce') return undefined;
    const known = this.#identify(table);
    if (known.kind === 'known') return undefined;
    return this.#rejected(table.mode, rejectionOfUnknown(known), '');
  }

  rejection(verb: Verb | 'any', target: Target, reported?: Set<string>): Failure | undefined {
    const table = this.#enforcedTable();
    if (table === undefined) return undefined;
    const failure = rejectionOfCaller(this.#identify(table), verb, target);
    if (failure === undefined)
      return table.mode === 'enforce' && isOnData(verb) ? this.#control.freshness.expiry() : undefined;
    const permission = permissionText(verb, target);
    if (table.mode === 'report' && reported !== undefined) {
      if (reported.has(permission)) return undefined;
      reported.add(permission);
    }
    return this.#rejected(table.mode, failure, permission);
  }

  allows(verb: Verb | 'any', target: Target): boolean {
    return this.#enforcedTable()?.mode !== 'enforce' || this.holds(verb, target);
  }

  holds(verb: Verb | 'any', target: Target): boolean {
    const table = this.#enforcedTable();
    if (table === undefined) return true;
    const known = this.#identify(table);
    return known.kind === 'known' && known.rights.allow(verb, target);
  }

  begin(bucket: string, keys = 1, lease?: number | 'release'): Failure | undefined {
    const table = this.#isTrusted ? undefined : this.#control.table;
    if (table === undefined) return undefined;
    const identity = this.#nameIn(table);
    const { quotas, dependencies } = this.#control;
    const users = quotaUsers(table, identity, bucket);
    const nowMs = users.length === 0 ? 0 : dependencies.clock.monotonicMs();
    let charged = users;
    for (const { name, quota } of users) {
      if (quotas.waitMs(name, quota, nowMs) === 0) continue;
      if (typeof lease === 'number' && quotas.overdraw(name, lease, nowMs)) continue;
      if (lease === 'release' && quotas.mayRelease(name, nowMs)) {
        // The debt for thousands of releases would block a small quota for minutes.
        charged = charged.filter((user) => user.name !== name);
        continue;
      }
      const problem = `the quota of ${name} is used up on this node; the request was not executed`;
      return { kind: 'overloaded', retryAfterMs: quotas.retryAfterMs(name, nowMs), problem, isQuota: true };
    }
    for (const { name } of charged) quotas.begun(name, keys);
    dependencies.observer.operationStarted(identity);
    return undefined;
  }

  byteWaitMs(bucket: string): number {
    const table = this.#isTrusted ? undefined : this.#control.table;
    if (table === undefined) return 0;
    const { quotas, dependencies } = this.#control;
    const waits = quotaUsers(table, this.#nameIn(table), bucket).map(({ name, quota }) =>
      quotas.byteWaitMs(name, quota, dependencies.clock.monotonicMs()),
    );
    return Math.max(0, ...waits);
  }

  get isCounted(): boolean {
    return this.#control.table !== undefined;
  }

  moved(bucket: string, bytes: number): void {
    const table = this.#isTrusted ? undefined : this.#control.table;
    if (table === undefined) return;
    const identity = this.#nameIn(table);
    for (const { name } of quotaUsers(table, identity, bucket)) this.#control.quotas.moved(name, bytes);
    this.#control.dependencies.observer.bytesTransferred(identity, bytes);
  }

  account(bucket: string): QuotaAccount | undefined {
    if (this.#isTrusted) return undefined;
    const { identity } = this.describe();
    const { quotas, dependencies } = this.#control;
    const { clock, observer } = dependencies;
    const users = (): ReturnType<typeof quotaUsers> => {
      const { table } = this.#control;
      return table === undefined ? none : quotaUsers(table, identity, bucket);
    };
    return {
      rates: () => {
        const all = users().map(({ name, quota }) => quotas.rates(name, quota, clock.monotonicMs()));
        return {
          operations: Math.min(...all.map(({ operations }) => operations)),
          bytes: Math.min(...all.map(({ bytes }) => bytes)),
        };
      },
      waitMs: (spareSeconds) =>
        Math.max(
          0,
          ...users().map(({ name, quota }) =>
            quotas.refillMs(name, quota, spareSeconds, clock.monotonicMs()),
          ),
        ),
      charge: (operations, bytes) => {
        for (const { name } of users()) {
          quotas.begun(name, operations);
          quotas.moved(name, bytes);
        }
        if (this.isCounted && bytes > 0) observer.bytesTransferred(identity, bytes);
      },
    };
  }

  /** Returns an empty string for an unauthenticated caller. */
  #nameIn(table: AccessTable): string {
    const known = this.#identify(table);
    return known.kind === 'known' ? known.identity : '';
  }

  keepsAdministering(next: AccessPolicy): boolean {
    if (this.#isTrusted) return true;
    const known = this.#identifyBy(new AccessTable(next, this.#control.dependencies.layout.map.clusterId));
    return rejectionOfCaller(known, 'administer', { kind: 'cluster' }) === undefined;
  }

  describe(): CallerDescription {
    const table = this.#enforcedTable() ?? this.#control.table;
    if (table === undefined) return { identity: '', roles: [], mode: 'open', problem: '' };
    const known = this.#identify(table);
    const { mode } = table;
    if (known.kind === 'unknown') return { identity: '', roles: [], mode, problem: known.problem };
    return { identity: known.identity, roles: table.rolesOf(known.identity), mode, problem: '' };
  }

  grants(): readonly Grant[] {
    const table = this.#enforcedTable();
    if (table?.mode !== 'enforce') return adminRole.grants;
    const known = this.#identify(table);
    return known.kind === 'known' ? known.rights.grants : [];
  }

  /** Returns undefined if the caller is unrestricted. */
  #enforcedTable(): AccessTable | undefined {
    if (this.#isTrusted) return undefined;
    const { table } = this.#control;
    if (table?.mode !== 'enforce' && this.#lacksCredentials(table)) return closedTable;
    return table?.mode === 'open' ? undefined : table;
  }

  #lacksCredentials(table: AccessTable | undefined): boolean {
    const { certificate, authorization } = this.#shown;
    if (this.#control.options.requiresCredentials !== true || certificate !== undefined) return false;
    return table === undefined || authorization === undefined || this.#identify(table).kind !== 'known';
  }

  #identify(table: AccessTable): IdentifiedCaller {
    const known = this.#known;
    const { clock, jwt } = this.#control.dependencies;
    if (jwt?.revision !== this.#revision) {
      this.#revision = jwt?.revision;
      this.#verified = undefined;
    } else if (known !== undefined && table === this.#table) {
      const { untilMicros } = known;
      if (untilMicros === Number.POSITIVE_INFINITY || clock.wallMicros() < untilMicros) return known;
    }
    this.#table = table;
    this.#known = this.#identifyBy(table);
    return this.#known;
  }

  #identifyBy(table: AccessTable): IdentifiedCaller {
    if (table === closedTable && this.#shown.authorization === undefined) return stranger;
    const { clock, jwt } = this.#control.dependencies;
    const verified = (token: string): VerifiedToken | undefined => {
      // A stream can't wait for its token to be verified, so verify it in the background. The stream stays open unless verification
      // fails.
      void jwt?.verify(token);
      const found = jwt?.resultOf(token);
      // Keep using the last valid result until there is a new result, even if the verifier has evicted the token from its cache.
      if (found !== undefined) this.#verified = found.kind === 'valid' ? found : undefined;
      return found ?? this.#verified;
    };
    const checks = { idOf: tokenIdOf, isSame: isToken, verified: jwt && verified };
    return identifyCaller(table, this.#shown, checks, clock.wallMicros());
  }

  #rejected(mode: AccessMode, failure: Failure, permission: string): Failure | undefined {
    const isEnforced = mode === 'enforce';
    // The node was too busy to authenticate the caller, so don't report a violation.
    if (failure.kind === 'overloaded') return isEnforced ? failure : undefined;
    const isDenied = failure.kind === 'permission-denied';
    const identity = isDenied ? failure.identity : '';
    const problem = failure.kind === 'unauthenticated' ? failure.problem : `${identity} lacks ${permission}`;
    const address = this.#shown.address ?? '';
    this.#control.dependencies.observer.rejected({ identity, address, permission, problem, isEnforced });
    if (!isEnforced) return undefined;
    // Clients treat a denial as final, but a newer map may know the credentials or grant the permission.
    const hasCredentials = (this.#shown.authorization ?? this.#shown.certificate) !== undefined;
    return (isDenied || hasCredentials ? this.#control.freshness.doubt() : undefined) ?? failure;
  }
}

/** Returns the quotas that an operation is charged to. Usually there are none. */
function quotaUsers(
  table: AccessTable,
  identity: string,
  bucket: string,
): readonly { readonly name: string; readonly quota: Quota }[] {
  const own = table.quotaOf(identity);
  const shared = table.quotaOfBucket(bucket);
  if (own === undefined && shared === undefined) return none;
  return [
    ...(own === undefined ? [] : [{ name: `identity ${identity}`, quota: own }]),
    ...(shared === undefined ? [] : [{ name: `bucket ${bucket}`, quota: shared }]),
  ];
}

const none: readonly never[] = [];

/** The other verbs outlast the policy's expiry, because an operator needs them to recover the cluster. */
function isOnData(verb: Verb | 'any'): boolean {
  return verb === 'read' || verb === 'write' || verb === 'delete';
}

/** Knows no caller. It replaces a policy that is not enforced, if the caller lacks the credentials that the node requires. */
const closedTable = new AccessTable({ mode: 'enforce', roles: [], identities: [], tokens: [] }, '');
const stranger: IdentifiedCaller = {
  kind: 'unknown',
  problem:
    'authentication is required, because this node serves other hosts: present a client certificate or a token. ' +
    'The node asks for a certificate only if its tls.client_certificates is required or optional',
  untilMicros: Number.POSITIVE_INFINITY,
};

function isLoopbackAddress(address: string | undefined): boolean {
  return address !== undefined && (address === '::1' || /^(::ffff:)?127\./.test(address));
}
