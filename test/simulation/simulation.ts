/**
 * Runs one plan with real nodes on simulated machines. Clients first work under faults. Then all faults end, and the cluster must
 * become available and converge in bounded virtual time. TigerBeetle's simulator has the same safety and liveness phases.
 */

import { root } from '../../tools/command.ts';
import { checkoutOfRelease, previousRelease, releaseCommits } from '../../tools/releases.ts';
import { checkRun } from '../checkers/all-checkers.ts';
import { levelOfAnyNumber } from '../checkers/copies-left.ts';
import { takeUses } from '../checkers/exemptions.ts';
import type { ClockMajority, KeyHistory, RunHistory, Violation } from '../checkers/history.ts';
import { linearizableKeys } from '../checkers/linearizable-keys.ts';
import { resourcesAtRest } from '../checkers/resources-at-rest.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { WorkloadClient } from '../workload/client.ts';
import type { ExportingTransport } from '../workload/exporter.ts';
import { HistoryRecorder } from '../workload/history-recorder.ts';
import { expiringKey } from '../workload/profiles/updater-profile.ts';
import { checkAddresses } from './check-addresses.ts';
import { checkValues } from './check-values.ts';
import { Convergence } from './convergence.ts';
import { accuse, allUp, runTrial, type TrialCluster } from './detection-trial.ts';
import { type FoundingPrograms, Foundings, foundingPrograms } from './foundings.ts';
import { guarded, realWork } from './kernel/ambient-guard.ts';
import { EventOwner, Scheduler } from './kernel/scheduler.ts';
import { epochMicros, SimulatedClock } from './kernel/simulated-clock.ts';
import { SimulatedEnv } from './kernel/simulated-env.ts';
import type { Trace } from './kernel/trace.ts';
import { endLinearizable } from './linearizable-ending.ts';
import { Onlookers } from './onlookers.ts';
import { plainStubKeys } from './plain-stubs.ts';
import { isLinearizable, type KeyName, pathOf, type SeedPlan, type UsersPlan } from './plan/seed-plan.ts';
import type { RunCounts, SeedResult } from './seed-result.ts';
import { ttlCounterKeys } from './ttl-counters.ts';
import { Upgrade } from './upgrade.ts';
import { Users } from './users.ts';
import { LivenessFailure, VirtualTime } from './virtual-time.ts';
import { type ClientLibrary, loadClientLibrary, withSimulatedClients } from './world/client-library.ts';
import { Cluster } from './world/cluster.ts';
import { clusterId } from './world/node-config.ts';
import type { ProgramOf } from './world/node-program.ts';
import { Operator } from './world/operator.ts';
import { eventKind, type World } from './world/world.ts';

export interface SimulationOptions {
  readonly trace?: Trace;
  /** Defaults to this checkout, or to a mix of releases in an `upgrade` plan. */
  readonly programOf?: ProgramOf;
  /** True if `programOf` keeps a node on the previous release until the end. */
  readonly keepsPreviousRelease?: boolean;
}

/** The virtual time in which the cluster must recover after the faults end. */
const readyWithinMs = 15_000;
/** The time in which operators must finish all remaining membership changes. */
const changedWithinMs = 120_000;
/** Clients that take longer than this are considered hung. */
const clientsWithinMs = 180_000;
/** The time in which connections silenced by a fault are detected and replaced. */
const silenceOfFaultsMs = 10_000;
/** The time for nodes to connect before the first client call. */
const settleMs = 1_500;
/** How much longer a founding takes if it waits for a member. */
const absenceGraceMs = 3_000;
/** The time in which a node measures its free space again. */
const measuredWithinMs = 700;
/** A leader ignores clock steps up to this size when it keeps an expiry. */
const ignoredStepMs = 250;

/** The interval between convergence checks. */
const pollMs = 20;
/** The interval between checks of the failure detectors. */
const checkMs = 250;

/** Runs the plan, and reports all failures in the result instead of rejecting. A process can run only one simulation at a time. */
export async function runSeed(plan: SeedPlan, options: SimulationOptions = {}): Promise<SeedResult> {
  const upgrade = options.programOf === undefined ? await Upgrade.of(plan) : undefined;
  const { users } = plan;
  const libraries = users === undefined ? [] : await clientLibraries(users);
  const founders = plan.profile === 'foundings' && (await foundingPrograms());
  const simulation = new Simulation(plan, options, upgrade);
  // Discard what earlier tests in this process have counted.
  takeUses();
  const before = process.getActiveResourcesInfo();
  let crash: string | undefined;
  const onRejection = (error: unknown): void => {
    crash ??= `unhandled promise rejection: ${textOf(error)}`;
  };
  process.on('unhandledRejection', onRejection);
  try {
    if (founders) await guarded(() => simulation.runFoundings(founders));
    else
      await guarded(() => (users === undefined ? simulation.run() : simulation.runUsers(users, libraries)));
  } catch (error) {
    if (error instanceof LivenessFailure) simulation.violate('liveness', error.message);
    else crash ??= textOf(error);
  } finally {
    process.off('unhandledRejection', onRejection);
  }
  const real = realWork(before);
  if (real.length > 0) crash ??= `real I/O or timers were started inside the simulation: ${real.join(', ')}`;
  return simulation.result(crash);
}

class Simulation {
  readonly #plan: SeedPlan;
  readonly #scheduler = new Scheduler();
  readonly #world: World;
  readonly #cluster: Cluster;
  readonly #upgrade: Upgrade | undefined;
  readonly #keepsPreviousRelease: boolean;
  readonly #recorder: HistoryRecorder;
  readonly #clientOwner = new EventOwner('clients', 63);
  readonly #clientEnv: SimulatedEnv;
  readonly #time: VirtualTime;
  readonly #operators: Operator[] = [];
  readonly #violations: Violation[] = [];
  #healedMs = Number.POSITIVE_INFINITY;
  #clockErrorMs: number | undefined;
  #clockMajority: ClockMajority = { errorMs: 0, lapses: [] };
  #history: RunHistory | undefined;
  #users: Users | undefined;
  #lockCounts: SeedResult['counts']['locks'];
  #watchCounts: SeedResult['counts']['watches'];
  #reached: readonly string[] = [];

  constructor(plan: SeedPlan, options: SimulationOptions, upgrade: Upgrade | undefined) {
    const { trace, programOf, keepsPreviousRelease = false } = options;
    this.#keepsPreviousRelease = keepsPreviousRelease;
    this.#plan = plan;
    const scheduler = this.#scheduler;
    this.#world = {
      scheduler,
      trace,
      randomFor: (name) => new SeededRandom(plan.seed * 0x1_0000 + hashOf(name)),
    };
    const onBug = (node: string, problem: string): void => this.violate('defect', `${node}: ${problem}`);
    this.#upgrade = upgrade;
    this.#cluster = new Cluster(this.#world, plan, onBug, programOf ?? upgrade?.programOf);
    this.#clientEnv = new SimulatedEnv(this.#world, {
      owner: this.#clientOwner,
      clock: new SimulatedClock(scheduler, { wallOffsetMicros: 0, driftPpm: 0 }),
      random: this.#world.randomFor('client timers'),
      rarePathPercent: () => 0,
    });
    this.#time = new VirtualTime(scheduler, this.#clientOwner);
    this.#recorder = new HistoryRecorder({
      clock: this.#clientEnv.clock,
      clusterId,
      trace,
      onBegun: (attempt) => this.#cluster.attemptBegun(attempt),
      onReadDone: (attempt) => this.#cluster.acknowledgements.readDone(attempt),
      onWriteDone: (attempt) => this.#cluster.acknowledgements.writeDone(attempt),
    });
  }

  async run(): Promise<void> {
    const scheduler = this.#scheduler;
    const cluster = this.#cluster;
    await this.#startNodes(settleMs);
    // With regions, a new store serves no reads until it has compared with the other replicas.
    if (this.#plan.regions !== undefined) await this.#untilReady();
    const onlookers = this.#onlookers();
    await onlookers.limits.prepare();
    await this.#shrinkDisks();
    const isOnTime =
      this.#plan.regions === undefined &&
      this.#plan.features === undefined &&
      this.#plan.historians !== true &&
      this.#upgrade?.hasFounder !== true &&
      this.#lateFounder === undefined;
    const startedMs = isOnTime ? settleMs : this.#time.nowMs;
    const { faults } = cluster;
    const stopWatching = this.#plan.profile === 'quiet' ? this.#watchAssessments() : undefined;
    faults.schedule(this.#plan, scheduler.nowMicros);
    this.#startOperators();
    onlookers.start();
    this.#lockCounts = onlookers.lockHolders.counts;
    this.#watchCounts = onlookers.watchers.deadlines;
    let working = 0;
    for (const plan of this.#plan.clients) {
      working++;
      const client = new WorkloadClient(plan, {
        env: this.#clientEnv,
        recorder: this.#recorder,
        transports: cluster.connections(plan.name, this.#clientOwner),
      });
      scheduler.at(scheduler.nowMicros, this.#clientOwner, eventKind.client, () => {
        void client.run().then(() => {
          working--;
        });
      });
    }
    const faultsOverMs = startedMs + Math.max(0, ...this.#plan.faults.map((fault) => fault.atMs));
    await this.#time.until(
      () => working === 0 && this.#time.nowMs > faultsOverMs,
      clientsWithinMs,
      'all client calls complete',
    );

    faults.heal();
    cluster.space?.makeRoom();
    await this.#upgrade?.finish();
    cluster.acknowledgements.faultsOver();
    this.#healedMs = this.#time.nowMs;
    this.#clockErrorMs = cluster.clockErrorMsMax;
    this.#clockMajority = cluster.clockMajority;
    cluster.forgetClockErrors();
    if (this.#operators.length > 0) await this.#endChanges();
    if (this.#plan.faults.some(({ kind }) => kind === 'move')) await this.#checkAddresses();
    await this.#untilReady();
    stopWatching?.();
    await onlookers.stop();
    const ground = this.#trialGround();
    await allUp(ground);
    const healthy = this.#watchAssessments();
    await endLinearizable({
      keys: this.#keys(true),
      cluster,
      recorder: this.#recorder,
      env: this.#clientEnv,
      owner: this.#clientOwner,
      time: this.#time,
      randomFor: this.#world.randomFor,
    });
    this.#reached = [
      ...onlookers.limits.reached,
      ...onlookers.backups.reached,
      ...onlookers.completeBackups.reached,
    ];
    await this.#convergence([
      ...onlookers.limits.keys,
      ...onlookers.completeBackups.keys,
      ...onlookers.historians.keys,
      ...plainStubKeys(this.#plan),
      ...ttlCounterKeys(this.#plan.ttlCounters),
    ]).run();
    healthy();
    const resting = cluster.idleness.resting(cluster.maps.members);
    for (const violation of resourcesAtRest(resting, this.#time.nowMs)) this.#violations.push(violation);
    this.#history = this.#makeHistory();
    this.#violations.push(...(await onlookers.end(this.#history)));
    await this.#try(ground);
    const observed = [
      ...cluster.acknowledgements.violations,
      ...cluster.collections.violations,
      ...cluster.exchanges.violations,
      ...cluster.maps.violations,
      ...(cluster.hints?.violations ?? []),
      ...(cluster.corruptions?.violations ?? []),
    ];
    const values = checkValues(this.#recorder, cluster, this.#time.nowMs);
    this.#violations.push(...observed, ...checkRun(this.#history), ...values);
    this.#violations.push(...linearizableKeys(this.#recorder.keyAttempts, ignoredStepMs));
    for (const violation of this.#violations) {
      this.#world.trace?.add({
        atMicros: Math.round(violation.atMs * 1000),
        kind: 'check',
        at: '',
        key: `${violation.bucket}/${violation.key}`,
        text: `${violation.checker}: ${violation.message}`,
      });
    }
  }

  /** Checks only what programs see, so it doesn't wait for the replicas to converge. */
  async runUsers(usersPlan: UsersPlan, libraries: readonly ClientLibrary[]): Promise<void> {
    const [plan, cluster, env, time] = [this.#plan, this.#cluster, this.#clientEnv, this.#time];
    await this.#startNodes(settleMs);
    if (this.#lateFounder === undefined) await this.#untilReady();
    const connections = cluster.connections('user', this.#clientOwner);
    const operator = () => connections.find(({ isListening }) => isListening) as ExportingTransport;
    await withSimulatedClients(libraries, env, connections, async () => {
      const random = this.#world.randomFor('users');
      const isChanging = (): boolean => this.#operators.some(({ isDone }) => !isDone);
      this.#users = new Users(
        { plan, libraries, cluster, operator, env, time, random, isChanging },
        usersPlan,
      );
      cluster.faults.schedule(plan, this.#scheduler.nowMicros);
      this.#startOperators();
      await this.#users.work();
      cluster.faults.heal();
      await this.#upgrade?.finish();
      await this.#endChanges();
      await this.#untilReady();
      await allUp(this.#trialGround());
      this.#violations.push(...(await this.#users.check()));
    });
  }

  runFoundings(programs: FoundingPrograms): Promise<void> {
    return new Foundings(this.#world, this.#plan, programs, (...found) => this.violate(...found)).run();
  }

  get #lateFounder(): string | undefined {
    return this.#plan.faults.flatMap((fault) => (fault.kind === 'late-founder' ? fault.node : []))[0];
  }

  async #startNodes(waitMs: number): Promise<void> {
    this.#cluster.startAll(this.#lateFounder);
    const untilMs = waitMs + (this.#lateFounder === undefined ? 0 : absenceGraceMs);
    await this.#time.until(() => this.#time.nowMs >= untilMs, untilMs + 1, 'time passes');
    await this.#upgrade?.begin({
      cluster: this.#cluster,
      time: this.#time,
      violate: this.violate.bind(this),
    });
  }

  async #shrinkDisks(): Promise<void> {
    if (this.#cluster.space === undefined) return;
    this.#cluster.space.shrink();
    const measuredMs = this.#time.nowMs + measuredWithinMs;
    await this.#time.until(() => this.#time.nowMs >= measuredMs, measuredMs + 100, 'time passes');
  }

  #untilReady(): Promise<void> {
    const why = (): string | undefined => this.#cluster.unready;
    return this.#time.until(
      () => why() === undefined,
      this.#time.nowMs + readyWithinMs,
      'every node is ready',
      why,
    );
  }

  #startOperators(): void {
    const startMs = this.#time.nowMs;
    for (const plan of this.#plan.reconfiguration?.operators ?? []) {
      const operator = new Operator(plan, {
        env: this.#clientEnv,
        random: this.#world.randomFor(`operator ${plan.name}`),
        connections: this.#cluster.connections(plan.name, this.#clientOwner),
        turnOn: (node) => this.#cluster.turnOn(node),
        notify: (text) =>
          this.#world.trace?.add({ atMicros: this.#scheduler.nowMicros, kind: 'process', at: '', text }),
      });
      this.#operators.push(operator);
      this.#scheduler.at(this.#scheduler.nowMicros, this.#clientOwner, eventKind.client, () => {
        void operator.run(startMs);
      });
    }
  }

  /** Waits for all membership changes to finish after the faults. */
  async #endChanges(): Promise<void> {
    const { maps } = this.#cluster;
    const boundMs = this.#time.nowMs + changedWithinMs;
    await this.#time.until(
      () => this.#operators.every(({ isDone }) => isDone) && !maps.isChanging,
      boundMs,
      'all membership changes finish',
      () =>
        [
          `the cluster has map ${maps.number}`,
          ...this.#operators.filter(({ isDone }) => !isDone).map(({ problem }) => problem),
        ].join(', '),
    );
    await this.#time.until(
      () => this.#cluster.stranger === undefined,
      boundMs + readyWithinMs,
      'removed nodes exit',
      () => this.#cluster.stranger,
    );
  }

  async #checkAddresses(): Promise<void> {
    const problem = await checkAddresses({
      cluster: this.#cluster,
      env: this.#clientEnv,
      owner: this.#clientOwner,
      scheduler: this.#scheduler,
      time: this.#time,
    });
    if (problem !== undefined) this.violate('addresses-follow', problem);
  }

  violate(checker: string, message: string): void {
    this.#violations.push({ checker, message, bucket: '', key: '', attempts: [], atMs: this.#time.nowMs });
  }

  result(crash: string | undefined): SeedResult {
    const history = this.#history ?? this.#makeHistory();
    const coverage = [...(this.#plan.features ?? []), ...this.#reached];
    const { restarts, faults, work, space, caches, indexes } = this.#cluster;
    return {
      seed: this.#plan.seed,
      hash: this.#scheduler.hash,
      // A full disk and a wrong cache or index are listed first and even if the run was cut short, because they explain other failures.
      violations: [
        ...(space?.violations ?? []),
        ...caches.violations,
        ...indexes.violations,
        ...this.#violations,
      ],
      ...((this.#plan.features !== undefined || coverage.length > 0) && { coverage }),
      ...(crash !== undefined && { crash }),
      counts: {
        ...countAttempts(history),
        ...this.#users?.counts,
        faults: faults.injected,
        restarts,
        hintsDelivered: work.hintsDelivered,
        comparisons: work.comparisons,
        keysRepaired: work.keysRepaired,
        collected: this.#cluster.collections.collected,
        keysClosed: this.#cluster.observer.keysClosed,
        journal: this.#cluster.journal.counts,
        locks: this.#lockCounts,
        watches: this.#watchCounts,
        exemptions: takeUses(),
        events: this.#scheduler.executed,
      },
      virtualMs: this.#time.nowMs,
      history,
    };
  }

  #onlookers(): Onlookers {
    return new Onlookers({
      plan: this.#plan,
      keys: this.#keys(),
      cluster: this.#cluster,
      recorder: this.#recorder,
      env: this.#clientEnv,
      owner: this.#clientOwner,
      scheduler: this.#scheduler,
      time: this.#time,
      randomFor: this.#world.randomFor,
    });
  }

  #convergence(otherKeys: readonly KeyName[]): Convergence {
    return new Convergence({
      plan: this.#plan,
      keys: this.#keys(),
      otherKeys,
      membersChange: this.#operators.length > 0,
      cluster: this.#cluster,
      recorder: this.#recorder,
      scheduler: this.#scheduler,
      time: this.#time,
      owner: this.#clientOwner,
      env: this.#clientEnv,
      randomFor: this.#world.randomFor,
      violate: (checker, message) => this.violate(checker, message),
      accuse: (violation) => this.#violations.push(violation),
    });
  }

  #trialGround(): TrialCluster {
    const cluster = this.#cluster;
    const accused = new Set<string>();
    return {
      nodes: this.#plan.nodes,
      nowMs: () => this.#time.nowMs,
      assessments: this.#time.seldom(pollMs, () => cluster.assessments()),
      kill: (node, how) => cluster.kill(node, how),
      start: (node) => cluster.start(node),
      separate: (a, b, on) => cluster.separate(a, b, on),
      unready: () => cluster.unready,
      until: (condition, boundMs, what) =>
        this.#time.until(condition, boundMs, what, () => {
          const [one] = cluster.assessments();
          return one === undefined ? undefined : `${one.node} is ${one.state} for ${one.by}: ${one.reason}`;
        }),
      violate: (checker, message) => {
        if (!accused.has(message)) this.violate(checker, message);
        accused.add(message);
      },
    };
  }

  /** Reports any node that is marked FAILED until the returned function is called. */
  #watchAssessments(): () => void {
    let over = false;
    const ground = this.#trialGround();
    const poll = (): void => {
      if (over) return;
      // A connection silenced by a fault may look up until its timeout, and failed right after.
      const isOfFaults =
        this.#time.nowMs >= this.#healedMs && this.#time.nowMs < this.#healedMs + silenceOfFaultsMs;
      if (!isOfFaults)
        accuse(
          this.#cluster.assessments().filter(({ state }) => state === 'failed'),
          ground,
        );
      this.#scheduler.at(
        this.#scheduler.nowMicros + checkMs * 1000,
        this.#clientOwner,
        eventKind.client,
        poll,
      );
    };
    poll();
    return () => {
      over = true;
    };
  }

  async #try(ground: TrialCluster): Promise<void> {
    const { trial, nodes } = this.#plan;
    if (trial === undefined) return;
    const random = this.#world.randomFor('trial');
    const first = random.pick(nodes);
    const second = random.pick(nodes.filter((node) => node !== first));
    await runTrial(trial, [first, second], ground);
  }

  /** Returns either the linearizable keys, which have their own checkers, or all other keys. */
  #keys(areLinearizable = false): readonly KeyName[] {
    const keys = new Map<string, KeyName>();
    for (const client of this.#plan.clients) {
      if (isLinearizable(client) !== areLinearizable) continue;
      for (const key of client.keys) keys.set(pathOf(key), key);
    }
    return [...keys.values()];
  }

  #makeHistory(): RunHistory {
    const keys: KeyHistory[] = [];
    const attempts = new Map(
      this.#recorder.keys().map((each) => [`${each.bucket}/${each.key}`, each.attempts]),
    );
    for (const { bucket, key } of this.#keys()) {
      const observed = this.#cluster.observed(bucket, key);
      const all = attempts.get(`${bucket}/${key}`) ?? [];
      const isAnyNumber = observed.replicasLeast !== undefined;
      keys.push({
        bucket,
        key,
        ...observed,
        upgradedMs: this.#keepsPreviousRelease ? Number.POSITIVE_INFINITY : this.#upgrade?.completedMs,
        // This key's writes aren't in the history, so only its convergence is checked.
        ...(key === expiringKey && { witnessed: [] }),
        attempts: isAnyNumber ? all.map((one) => ({ ...one, level: levelOfAnyNumber(one.level) })) : all,
      });
    }
    return {
      keys,
      memoryLosses: this.#cluster.faults.memoryLosses,
      healedMs: this.#healedMs,
      endedMs: this.#time.nowMs,
      omniscient: true,
      ...(this.#clockErrorMs !== undefined && {
        wallClocks: {
          microsAtZero: epochMicros,
          errorMsMax: Math.max(this.#clockErrorMs, this.#cluster.clockErrorMsMax),
          errorMsAfterHeal: this.#cluster.clockErrorMsMax,
          majority: this.#clockMajority,
        },
      }),
    };
  }
}

type AttemptCounts = Pick<
  RunCounts,
  'operations' | 'acknowledged' | 'unknown' | 'notApplied' | 'reads' | 'failedReads'
>;

function countAttempts(history: RunHistory): AttemptCounts {
  const counts = { operations: 0, acknowledged: 0, unknown: 0, notApplied: 0, reads: 0, failedReads: 0 };
  for (const { attempts } of history.keys) {
    for (const attempt of attempts) {
      if (attempt.kind === 'read') {
        if (attempt.final) continue;
        if (attempt.outcome.kind === 'done') counts.reads++;
        else counts.failedReads++;
      } else if (attempt.outcome.kind === 'done') counts.acknowledged++;
      else if (attempt.outcome.kind === 'unknown') counts.unknown++;
      else counts.notApplied++;
      counts.operations++;
    }
  }
  return counts;
}

async function clientLibraries({ story }: UsersPlan): Promise<readonly ClientLibrary[]> {
  const previous = story === 'upgrade' ? [await checkoutOfRelease(releaseCommits[previousRelease])] : [];
  return await Promise.all([root, ...previous].map(loadClientLibrary));
}

function hashOf(name: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < name.length; i++) hash = Math.imul(hash ^ name.charCodeAt(i), 0x01000193);
  return hash >>> 0;
}

function textOf(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}
