/** A failure detector with scripted peers and a suspicion board that the test controls. */

import { parseConfig } from '../../../src/config/parse-config.ts';
import type { Env } from '../../../src/env/env.ts';
import type { LivenessChange } from '../../../src/membership/core/failure-detector.ts';
import type { RegionOfNode } from '../../../src/membership/core/peer-regions.ts';
import type { HeardVerdict, Verdict } from '../../../src/membership/core/verdict.ts';
import { AccrualLiveness, type AccrualLivenessOptions } from '../../../src/membership/liveness/liveness.ts';
import { FakeEnv } from '../fakes/fake-env.ts';

export const sample = { roundTripMs: 2, clockOffsetMicros: 100, regular: true };

const { heartbeat, failureDetector } = parseConfig({}).config;
const defaults = { self: 'n1', intervalMs: heartbeat.intervalMs, ...failureDetector };

class TestBoard {
  published: readonly Verdict[] = [];
  announced = 0;
  readonly incarnations: Map<string, number> = new Map();
  readonly heard: HeardVerdict[] = [];
  #listener: (nodes: Iterable<string>) => void = () => {};

  publish(verdicts: readonly Verdict[]): void {
    this.published = verdicts;
  }
  announce(incarnation: number): void {
    this.announced = incarnation;
  }
  incarnationOf(node: string): number {
    return this.incarnations.get(node) ?? 0;
  }
  verdictsOn(node: string): Iterable<HeardVerdict> {
    return this.heard.filter((verdict) => verdict.node === node);
  }
  onNews(listener: (nodes: Iterable<string>) => void): void {
    this.#listener = listener;
  }
  news(...nodes: string[]): void {
    this.#listener(nodes);
  }
}

/** Returns the failure detector of a node n1 that has no gossip and no indirect probes. */
export function soleLiveness(env: Env, peers: readonly string[]): AccrualLiveness {
  return new AccrualLiveness({ env, board: new TestBoard(), askToProbe: () => {} }, { ...defaults, peers });
}

export interface LivenessWorld {
  readonly env: FakeEnv;
  readonly liveness: AccrualLiveness;
  readonly board: TestBoard;
  readonly changes: LivenessChange[];
  /** The indirect probes in order, formatted like `n2 through n3,n4`. */
  readonly probes: string[];
  /** Advances time while these nodes respond every 500 ms. */
  pass(durationMs: number, responding: readonly string[]): void;
}

export function livenessWorld(
  peers: readonly string[],
  options: Partial<AccrualLivenessOptions> = {},
  regionOf: RegionOfNode = () => undefined,
): LivenessWorld {
  const env = new FakeEnv();
  const board = new TestBoard();
  const probes: string[] = [];
  const liveness = new AccrualLiveness(
    { env, board, regionOf, askToProbe: (node, probers) => probes.push(`${node} through ${probers.join()}`) },
    { ...defaults, peers, ...options },
  );
  const changes: LivenessChange[] = [];
  liveness.onChange((change) => changes.push(change));
  liveness.start();
  const pass = (durationMs: number, responding: readonly string[]): void => {
    for (let t = 0; t < durationMs; t += 500) {
      env.advance(500);
      for (const node of responding) liveness.heartbeatResponded(node, sample);
    }
  };
  return { env, liveness, board, changes, probes, pass };
}

export const steps = (changes: readonly LivenessChange[]): string[] =>
  changes.map(({ node, to }) => `${node} ${to}`);
