/**
 * Tests failure detection in an otherwise idle cluster.
 *
 * `failure-noticed`: all peers mark a crashed or powered-off node FAILED within 10 s, and UP soon after it returns.
 * `no-false-failure`: no other node is marked FAILED. If only the link between two nodes fails, indirect probes keep both from
 * being marked FAILED.
 */

import type { DetectionTrial } from './plan/seed-plan.ts';
import type { Assessment } from './world/cluster.ts';

export const noticedWithinMs = 10_000;
/** How long the trial checks that the node stays FAILED. */
const staysMs = 4_000;
/** The time in which a returning node must be marked UP, even after flapping. */
export const upAgainWithinMs = 30_000;
/**
 * How long the link is down. This is long enough for suspicion, but shorter than the time for which indirect probes are trusted
 * (`failure_detector.suspicion_ms`).
 */
const separatedMs = 5_500;

/** The trial's interface to the cluster. */
export interface TrialCluster {
  readonly nodes: readonly string[];
  readonly nowMs: () => number;
  readonly assessments: () => readonly Assessment[];
  readonly kill: (node: string, how: 'process' | 'power') => void;
  readonly start: (node: string) => void;
  readonly separate: (a: string, b: string, on: boolean) => void;
  readonly unready: () => string | undefined;
  /** Resolves when the condition holds, and rejects at `boundMs`. */
  readonly until: (condition: () => boolean, boundMs: number, what: string) => Promise<void>;
  readonly violate: (checker: string, message: string) => void;
}

export async function runTrial(
  trial: DetectionTrial,
  victims: readonly string[],
  ground: TrialCluster,
): Promise<void> {
  const [first = '', second = ''] = victims;
  if (trial === 'link') await separation(first, second, ground);
  else await death(first, trial === 'crash' ? 'process' : 'power', ground);
  await allUp(ground);
}

/** Waits until every node considers all its peers up. */
export async function allUp(
  ground: Pick<TrialCluster, 'nowMs' | 'assessments' | 'unready' | 'until'>,
): Promise<void> {
  const boundMs = ground.nowMs() + upAgainWithinMs;
  const isWell = (): boolean => ground.assessments().length === 0 && ground.unready() === undefined;
  await ground.until(isWell, boundMs, 'every node sees all its peers as up');
}

async function death(victim: string, how: 'process' | 'power', ground: TrialCluster): Promise<void> {
  const sinceMs = ground.nowMs();
  const others = ground.nodes.filter((node) => node !== victim);
  ground.kill(victim, how);
  const unaware = (): readonly string[] => {
    const failed = ground.assessments().filter(({ state }) => state === 'failed');
    accuse(
      failed.filter(({ node }) => node !== victim),
      ground,
    );
    const aware = failed.filter(({ node }) => node === victim).map(({ by }) => by);
    return others.filter((node) => !aware.includes(node));
  };
  const boundMs = sinceMs + noticedWithinMs;
  const isNoticed = (): boolean => unaware().length === 0 || ground.nowMs() > boundMs;
  await ground.until(isNoticed, boundMs + 1_000, 'a trial ends');
  // The node must stay FAILED while it is down.
  const staysUntilMs = ground.nowMs() + staysMs;
  const isForgotten = (): boolean => unaware().length > 0 || ground.nowMs() > staysUntilMs;
  await ground.until(isForgotten, staysUntilMs + 1_000, 'a trial ends');
  const without = unaware();
  if (without.length > 0) {
    const what = how === 'power' ? 'lost power' : 'crashed';
    const agoMs = Math.round(ground.nowMs() - sinceMs);
    ground.violate(
      'failure-noticed',
      `${victim} ${what} ${agoMs} ms ago, but is not marked FAILED by ${without.join(', ')}`,
    );
  }
  ground.start(victim);
}

async function separation(a: string, b: string, ground: TrialCluster): Promise<void> {
  const untilMs = ground.nowMs() + separatedMs;
  ground.separate(a, b, true);
  const poll = (): boolean => {
    accuse(
      ground.assessments().filter(({ state }) => state === 'failed'),
      ground,
    );
    return ground.nowMs() > untilMs;
  };
  await ground.until(poll, untilMs + 1_000, 'a trial ends');
  ground.separate(a, b, false);
}

/** Reports running, reachable nodes that are marked FAILED. */
export function accuse(failed: readonly Assessment[], { violate }: Pick<TrialCluster, 'violate'>): void {
  for (const { by, node, reason } of failed)
    violate('no-false-failure', `${node} is running, but is marked FAILED by ${by}: ${reason}`);
}
