/**
 * Keeps a client within the cluster that most of its endpoints belong to. A survey probes every listed endpoint for its cluster's UID.
 * Each call then names the chosen UID, and a node of another cluster rejects the call, which starts a new survey. The `kindred` CLI uses
 * this module with its own transport, so the module must not import gRPC or generated code.
 */

import { deferred, resolvedOrAborted } from './waiting.ts';

/** The name of the request header, of the probe's trailer, and of the `field` in a rejection's error detail. */
export const CLUSTER_HEADER = 'kindred-cluster';

/** How long a survey waits for the other endpoints after the first response, unless the client's timeout is short. */
const GRACE_MS = 500;
const PROBE_TIMEOUT_MS = 5000;
/** The time until a call starts the next survey, depending on what the endpoints have reported. */
const INTERVAL_MS = { nothing: 100, disagreement: 1000, agreement: 60_000 };

/** Resolves with the UID, with '' if the node has none, or with undefined if it didn't respond. Never rejects. */
export type ClusterProbe = (address: string, signal: AbortSignal) => Promise<string | undefined>;

export class ClusterChoice {
  /** The UID that calls name. */
  uid: string | undefined;
  /** Names each cluster with its endpoints, if there is more than one. */
  disagreement: string | undefined;
  /** The error for all calls, if no cluster has a majority. */
  tie: string | undefined;
  /** The timeout of the client's calls, of which a survey's grace period may use half. */
  timeoutMs: number = Number.POSITIVE_INFINITY;
  readonly #addresses: readonly string[];
  readonly #warn: (warning: string) => void;
  readonly #onDecided: () => void;
  /** An endpoint that is down keeps its vote, so that an outage can't move the client to another cluster. */
  readonly #votes = new Map<string, string>();
  #foreign: ReadonlySet<string> = new Set();
  /** True if calls must wait for a survey. */
  #isInDoubt: boolean;
  #dueMs: number;
  #hasNewConnection = false;
  #survey: Promise<void> | undefined;
  #responses: Promise<unknown> | undefined;
  readonly #probes = new Set<AbortController>();

  constructor(
    addresses: readonly string[],
    warn: (warning: string) => void,
    onDecided: () => void = () => {},
  ) {
    this.#addresses = addresses;
    this.#warn = warn;
    this.#onDecided = onDecided;
    this.#isInDoubt = addresses.length > 1;
    this.#dueMs = this.#isInDoubt ? 0 : Number.POSITIVE_INFINITY;
  }

  /** A client with one endpoint needs surveys only once it has discovered other members. */
  discovered(): void {
    if (this.#dueMs === Number.POSITIVE_INFINITY) this.#dueMs = 0;
  }

  /** Records that an endpoint has connected. If none has voted yet, the next call must not go out before a survey. */
  connected(): void {
    this.#hasNewConnection = this.#addresses.length > 1;
  }

  /** Returns false if the endpoint is known to belong to another cluster than the majority. */
  allows(address: string): boolean {
    return !this.#foreign.has(address);
  }

  /** Starts a survey if one is due. If calls must wait for it, returns a promise that resolves when it has ended. */
  pending(probe: ClusterProbe): Promise<void> | undefined {
    const isDue = (this.#hasNewConnection && this.#votes.size === 0) || performance.now() >= this.#dueMs;
    if (this.#survey === undefined && isDue) {
      this.#hasNewConnection = false;
      this.#isInDoubt ||= this.#votes.size === 0 && this.#addresses.length > 1;
      this.#survey = this.#run(probe);
    }
    return this.#isInDoubt ? this.#survey : undefined;
  }

  /** Waits briefly for the endpoints that the last survey didn't need, and then returns `disagreement`. */
  async fullDisagreement(): Promise<string | undefined> {
    await resolvedOrAborted(Promise.resolve(this.#responses), new AbortController().signal, GRACE_MS);
    return this.disagreement;
  }

  /** Cancels the probes in flight. */
  stop(): void {
    for (const probe of this.#probes) probe.abort();
  }

  /** Records that an endpoint has rejected a call, because the call named another cluster. */
  rejectedBy(address: string): void {
    if (!this.#addresses.includes(address) || !this.allows(address) || this.tie !== undefined) return;
    this.#isInDoubt = true;
    this.#dueMs = 0;
  }

  async #run(probe: ClusterProbe): Promise<void> {
    const enough = deferred();
    const fresh: string[] = [];
    let grace: NodeJS.Timeout | undefined;
    const probes = this.#addresses.map(async (address) => {
      const uid = await this.#ask(probe, address);
      if (uid === undefined) return;
      this.#votes.set(address, uid);
      if (this.#survey === undefined) return this.#decide();
      fresh.push(uid);
      grace ??= setTimeout(enough.resolve, Math.min(GRACE_MS, this.timeoutMs / 2)).unref();
      if (2 * fresh.filter((one) => one === uid).length > this.#addresses.length) enough.resolve();
    });
    this.#responses = Promise.all(probes);
    await Promise.race([enough.promise, this.#responses]);
    clearTimeout(grace);
    this.#survey = undefined;
    this.#isInDoubt = false;
    this.#decide();
  }

  async #ask(probe: ClusterProbe, address: string): Promise<string | undefined> {
    const abort = new AbortController();
    const timer = setTimeout(() => abort.abort(), PROBE_TIMEOUT_MS).unref();
    this.#probes.add(abort);
    const uid = await probe(address, abort.signal);
    this.#probes.delete(abort);
    clearTimeout(timer);
    return uid;
  }

  #decide(): void {
    const voters = this.#addresses.filter((address) => this.#votes.get(address));
    const clusters = new Map<string | undefined, string[]>();
    for (const address of voters) {
      const uid = this.#votes.get(address);
      clusters.set(uid, [...(clusters.get(uid) ?? []), address]);
    }
    const [winner] = [...clusters].find(([, addresses]) => 2 * addresses.length > voters.length) ?? [];
    const names = [...clusters].map(([uid, addresses]) => `cluster ${uid} at ${addresses.join(', ')}`);
    const disagreement =
      clusters.size > 1 ? `the endpoints belong to different clusters (${names.join('; ')})` : undefined;
    const isNews = disagreement !== this.disagreement;
    this.disagreement = disagreement;
    this.tie = disagreement && winner === undefined ? `${disagreement}, and none has a majority` : undefined;
    if (this.tie === undefined) this.uid = winner;
    this.#foreign = new Set(voters.filter((address) => winner && this.#votes.get(address) !== winner));
    const found = this.#votes.size === 0 ? 'nothing' : disagreement ? 'disagreement' : 'agreement';
    if (!this.#isInDoubt) this.#dueMs = performance.now() + INTERVAL_MS[found];
    if (isNews && disagreement && winner)
      this.#warn(`${disagreement}, so this client uses only cluster ${winner}`);
    this.#onDecided();
  }
}
