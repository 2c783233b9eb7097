/** Runs one case with one or more clients. Each client stops at its first step that fails. */

import type { Case, ChangeStep, NodeStep, ProxyStep, ScriptStep, Step } from './case-file.ts';
import { askAgainMs, ClientRun, untilMs } from './client-run.ts';
import type { TestBed } from './test-bed.ts';
import type { Testee } from './testee.ts';

/** The result of a case. `problem` is undefined if it passed. */
export interface CaseOutcome {
  readonly problem: string | undefined;
  readonly ms: number;
}

/**
 * A client refreshes its routing table only when it gets a response, and at most once a second. The last round of requests therefore
 * starts at least this long after a change.
 */
const afterChangeMs = 1_500;
/** Membership changes yield to client load, so the clients pause to let the change progress. */
const changePauseMs = 100;

/** Returns one outcome for each testee, in order. */
export async function runCase(
  testCase: Case,
  testees: readonly Testee[],
  bed: TestBed,
): Promise<readonly CaseOutcome[]> {
  try {
    // Cleanup after the previous case doesn't count toward this case's time.
    await bed.arrange(testCase.down ?? []);
    if (testCase.needs !== undefined) await bed.permit(testCase.needs);
  } catch (error) {
    const problem = `the cluster did not recover: ${(error as Error).message}\n${bed.logs(5)}`;
    return testees.map(() => ({ problem, ms: 0 }));
  }
  const startedMs = performance.now();
  const run = new CaseRun(testees, bed);
  for (const [index, step] of testCase.steps.entries())
    await run.step(step, `step ${index + 1}, ${nameOf(step)}`);
  const problems = await run.end();
  if (testCase.needs !== undefined) await bed.permit();
  return problems.map((problem) => ({ problem, ms: performance.now() - startedMs }));
}

class CaseRun {
  readonly #bed: TestBed;
  readonly #clients: readonly ClientRun[];
  readonly #problems = new Map<ClientRun, string>();

  constructor(testees: readonly Testee[], bed: TestBed) {
    this.#bed = bed;
    this.#clients = testees.map((testee) => new ClientRun(testee, bed));
  }

  /** Runs a step for the clients that haven't failed. `where` names the step in the description of a failure. */
  async step(step: Step, where: string): Promise<void> {
    if (this.#passing.length === 0) return;
    if ('change' in step) {
      await this.#change(step, where);
    } else if ('eventually' in step) {
      await this.#eventually(step.eventually, where);
    } else if ('lasts' in step) {
      await new Promise((resolve) => setTimeout(resolve, step.lasts));
    } else if ('node' in step || 'proxy' in step || 'script' in step) {
      await this.#control(step).catch((error: Error) => this.#failAll(`${where}: ${error.message}`));
    } else {
      // The clients take turns, so that sharing a case doesn't increase the load on the cluster.
      for (const client of this.#passing) {
        const problem = await client.step(step).catch((error: Error) => error.message);
        if (problem !== undefined) this.#problems.set(client, `${where}: ${problem}`);
      }
    }
  }

  /** Closes the connections, and returns each client's failure, if any. */
  async end(): Promise<readonly (string | undefined)[]> {
    const problems = this.#clients.map((client) => this.#problems.get(client) ?? client.unfinished());
    for (const client of this.#clients) await client.end();
    return problems;
  }

  get #passing(): readonly ClientRun[] {
    return this.#clients.filter((client) => !this.#problems.has(client));
  }

  #failAll(problem: string): void {
    for (const client of this.#passing) this.#problems.set(client, problem);
  }

  async #control(step: NodeStep | ProxyStep | ScriptStep): Promise<void> {
    if ('node' in step) return await this.#bed.change(step.node, step.do);
    if ('script' in step)
      return this.#bed.scripted.follow(step.script, {
        hasClock: step.clock !== undefined,
        clockOffsetMicros: step.clock === 'cluster' ? await this.#bed.clockOffsetMicros() : undefined,
        cluster: step.cluster,
        leads: step.leads,
        freezes: step.freezes,
        holds: step.holds,
        interrupts: step.interrupts,
        members: step.members && (await this.#bed.placed(step.members)),
      });
    await this.#controlProxies(step);
  }

  async #controlProxies(step: ProxyStep): Promise<void> {
    const names = step.proxy === 'all' ? this.#bed.names : [step.proxy];
    if (step.do === 'measure') {
      const bytes = names.reduce((sum, name) => sum + this.#bed.proxy(name).carriedBytes, 0);
      if (bytes > (step.bytesMax ?? 0))
        throw new Error(`they carried ${bytes} bytes, but the limit is ${step.bytesMax}`);
      return;
    }
    for (const name of names) {
      const proxy = this.#bed.proxy(name);
      if (step.do === 'stall') proxy.stall(step.direction ?? 'answers', step.afterBytes);
      else if (step.do === 'delay') proxy.delay(step.direction ?? 'answers', step.ms ?? 0);
      else if (step.do === 'throttle') proxy.throttle(step.bytesPerSecond ?? Number.POSITIVE_INFINITY);
      else if (step.do === 'redirect') proxy.redirect(this.#bed.proxy(step.to ?? name));
      else if (step.do !== 'count') await proxy[step.do]();
      else if (proxy.connections < (step.connectionsMin ?? 0))
        throw new Error(`${name} has only ${proxy.connections} connections`);
    }
  }

  async #eventually(steps: readonly Step[], where: string): Promise<void> {
    const deadlineMs = performance.now() + untilMs;
    const clients = this.#passing;
    for (;;) {
      for (const step of steps) await this.step(step, `${where}: ${nameOf(step)}`);
      if (this.#passing.length === clients.length || performance.now() > deadlineMs) return;
      for (const client of clients) this.#problems.delete(client);
      await new Promise((resolve) => setTimeout(resolve, askAgainMs));
    }
  }

  async #change({ change, meanwhile }: ChangeStep, where: string): Promise<void> {
    let endedMs = Number.POSITIVE_INFINITY;
    const changed = this.#bed
      .changeMembers(change)
      .catch((error: Error) =>
        this.#failAll(`${where}: the membership change did not finish: ${error.message}`),
      )
      .finally(() => {
        endedMs = performance.now();
      });
    for (let round = 0, isLast = false; !isLast; round++) {
      isLast = performance.now() >= endedMs + afterChangeMs;
      // The test bed finishes the change before the next case.
      if (this.#passing.length === 0) return;
      for (const client of this.#clients) client.setRound(round);
      for (const step of meanwhile) {
        const when = endedMs === Number.POSITIVE_INFINITY ? 'during the change' : 'after the change';
        await this.step(step, `${where}: ${nameOf(step)} ${when}, in round ${round}`);
      }
      await new Promise((resolve) => setTimeout(resolve, changePauseMs * this.#clients.length));
    }
    await changed;
  }
}

function nameOf(step: Step): string {
  if ('op' in step) return step.op;
  if ('node' in step) return `${step.do} ${step.node}`;
  if ('proxy' in step) return `${step.do} the connections of ${step.proxy}`;
  if ('script' in step) return 'script';
  if ('received' in step) return 'requests received by the scripted node';
  if ('logged' in step) return 'log';
  if ('locate' in step) return 'locate';
  if ('contend' in step) return `contend for "${step.contend}"`;
  if ('change' in step) return `change ${JSON.stringify(step.change)}`;
  if ('eventually' in step) return 'eventually';
  if ('lasts' in step) return `${step.lasts} ms`;
  return 'cancel' in step ? `cancel "${step.cancel}"` : `await "${step.await}"`;
}
