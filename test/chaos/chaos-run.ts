/**
 * Runs one kind of fault against a cluster under load. Each round injects the fault, ends it and waits for full service. The
 * checkers run after the last round.
 */

import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  atLeast,
  atMost,
  type Campaign,
  type CampaignOptions,
  type Figure,
  sayViolations,
  shown,
  speedTarget,
} from '../campaign/campaign.ts';
import { cuttableNetwork, startCluster } from '../campaign/campaign-cluster.ts';
import { AgingLoad, agedStore } from '../support/aged-store/aged-store.ts';
import { type NodeDifference, type RealCluster, until } from '../support/clusters/real-cluster.ts';
import { waitFor } from '../support/clusters/until.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { ChaosLoad, type Findings, findingFigures } from './chaos-load.ts';
import { NodeDisks } from './disks.ts';
import type { FaultKind, FaultWorld } from './fault-kinds.ts';
import { fullService } from './full-service.ts';
import { Kills } from './kills.ts';
import type { NetworkKind } from './network.ts';

/** The guaranteed recovery time. */
const fullServiceSecondsMax = 10;
/** Longer than the guarantee, so that a violation shows how late the recovery was. */
const fullServiceAwaitedMs = 60_000;
const calmMs = 1_000;
/** The first fault waits for more writes and reads than this, so that there is data to lose. */
const operationsMin = 100;
const progressEveryMs = 5_000;

export function chaosCampaign(kind: FaultKind, network: NetworkKind): Campaign {
  return { name: kind.name, describes: kind.describes, run: (options) => runChaos(kind, network, options) };
}

/** Stops early if full service doesn't return after a round. */
async function runChaos(
  kind: FaultKind,
  networkKind: NetworkKind,
  options: CampaignOptions,
): Promise<readonly Figure[]> {
  const { rounds, directory, say } = options;
  const faultMs = options.seconds * 1000;
  const random = new SeededRandom(options.seed);
  const disks = await NodeDisks.make(directory, kind.disk ?? 'plain', options.nodes);
  await using network = await cuttableNetwork(options, networkKind);
  // The reserve would take most of a small disk, and might stop the writes before one of them fails.
  const flags = [...(agedStore.flags ?? []), '--set', 'storage.reserve_bytes=0'];
  const of = (id: string): NodeDifference => ({ ...agedStore, flags, data: disks.dataOf(id) });
  await using cluster = await startCluster(options, { network, of, buckets: [linearizableBucket] });
  for (const { id, diagnostics } of cluster.nodes)
    await waitFor(
      `${id} has no alarms`,
      120_000,
      async () => (await diagnostics.getNodeStatus({})).alarms.length === 0,
    );
  await using load = new ChaosLoad(cluster.nodes, { random, linearizable: true });
  await using aging = new AgingLoad(cluster.nodes);
  await using kills = new Kills(cluster, say);
  using progress = reportProgress(load, say);
  const wrong: string[] = [];
  const recoverySeconds: number[] = [];
  let overAtMs = 0;
  const world: FaultWorld = {
    cluster,
    network,
    disks,
    directory,
    random,
    faultMs,
    sleep: (ms) => sleep(Math.max(0, Math.min(ms, overAtMs - performance.now()))),
    over: () => performance.now() >= overAtMs,
    notify: say,
    wrong: (sentence) => wrong.push(sentence),
    kill: (node) => kills.kill(node),
    lostUnsynced: (node) => load.lostUnsynced(node),
  };
  aging.start();
  for (let round = 1; round <= rounds; round++) {
    say(`round ${round} of ${rounds}`);
    await load.startRound(round);
    if (kind.killsOne === true) await kills.startRound();
    await sleep(calmMs);
    await until(async () => Math.min(load.counts.acknowledged, load.counts.readsDone) > operationsMin);
    overAtMs = performance.now() + faultMs;
    const heal = await kind.inject(world);
    const endedMs = performance.now();
    await heal();
    const failure = await fullService(cluster.nodes, fullServiceAwaitedMs).catch((error: Error) => error);
    const seconds = (performance.now() - endedMs) / 1000;
    await kills.endRound();
    if (failure instanceof Error) {
      wrong.push(`${failure.message}: ${failure.cause}`);
      break;
    }
    recoverySeconds.push(seconds);
    say(`full service after ${seconds.toFixed(1)} s`);
    await sleep(calmMs);
  }
  clearInterval(progress);
  await Promise.all([load.stop(), aging.stop()]);
  say(aging.summary);
  const { evidence, ...findings } = await load.check(say);
  const aged = await aging
    .check(random.pick(cluster.nodes))
    .catch((error) => [`the aging keys can't be read: ${error}`]);
  sayViolations(say, [...aged, ...wrong]);
  const all = { ...findings, untrue: [...findings.untrue, ...aged], other: [...findings.other, ...wrong] };
  const figures = [
    shown('network', networkKind),
    ...findingFigures(all, load.counts),
    atLeast('rounds that ended in full service', recoverySeconds.length, rounds),
    speedTarget(
      atMost('time until full service', Math.max(0, ...recoverySeconds), fullServiceSecondsMax, 's'),
    ),
    ...kills.figures,
  ];
  if (figures.every(({ kept }) => kept)) return figures;
  return [...figures, shown('logs and findings', saveReport(kind, cluster, all, evidence))];
}

function reportProgress(load: ChaosLoad, say: (line: string) => void): NodeJS.Timeout {
  return setInterval(() => {
    const { acknowledged, unknown, notApplied, readsDone, readsFailed } = load.counts;
    const writes = `${acknowledged} acknowledged, ${unknown} unknown, ${notApplied} not applied`;
    say(`  so far: ${writes}, ${readsDone} reads, ${readsFailed} failed reads`);
  }, progressEveryMs);
}

/** Saves the logs and findings for debugging, and returns their directory. */
function saveReport(kind: FaultKind, cluster: RealCluster, findings: Findings, evidence: unknown): string {
  const path = mkdtempSync(join(tmpdir(), `kindred-report-${kind.name}-`));
  for (const node of cluster.nodes) writeFileSync(join(path, `${node.id}.log`), node.log);
  writeFileSync(join(path, 'result.json'), `${JSON.stringify(findings, undefined, 2)}\n`);
  writeFileSync(join(path, 'keys.json'), `${JSON.stringify(evidence, undefined, 2)}\n`);
  return path;
}
