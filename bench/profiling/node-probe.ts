/**
 * Traces where a node spends its time, without any support from the node. Preload it with
 * `--import=bench/profiling/node-probe.ts?into=<file>`. It writes a `NodeRecord` to that file when the process exits.
 */

import { openSync, readSync, writeFileSync } from 'node:fs';
import { Session } from 'node:inspector';
import { PerformanceObserver, performance } from 'node:perf_hooks';
import { Metrics } from '../../src/observe/metrics.ts';
import { PeerLink } from '../../src/peer-link/peer-link.ts';
import { GroupCommit } from '../../src/storage/engines/group-commit.ts';
import { epochMs } from '../measurement.ts';
import type { CpuProfile, LoopTurn, NodeRecord } from './node-record.ts';
import type { NamedSpan, Span } from './slow-causes.ts';

/** Shorter events are not recorded. */
const shortestMs = 1;
const samplingMicros = 1_000;

const intoPath = new URL(import.meta.url).searchParams.get('into');
if (intoPath === null) throw new Error('missing output file: use node-probe.ts?into=<file>');

const turns: LoopTurn[] = [];
const collections: Span[] = [];
const commits: Span[] = [];
const calls: NamedSpan[] = [];
const failures: Record<string, number> = {};

watchTurns();
watchCollections();
watchCommits();
watchCalls();
watchFailures();
const stopProfile = profile();

process.once('exit', () => {
  const record: NodeRecord = {
    turns,
    collections,
    commits,
    calls,
    failures,
    profile: stopProfile(),
    profileEpochMs: epochMs() - Number(process.hrtime.bigint()) / 1e6,
  };
  writeFileSync(intoPath, JSON.stringify(record));
});

/** Runs one immediate per event-loop iteration. The immediate is unreferenced, so the loop can still block. */
function watchTurns(): void {
  const noCoreMs = coreWaits();
  const poll = (): { atMs: number; idleMs: number; noCoreMs: number; cpuMs: number } => {
    const { user, system } = process.threadCpuUsage();
    return {
      atMs: epochMs(),
      idleMs: performance.nodeTiming.idleTime,
      noCoreMs: noCoreMs(),
      cpuMs: (user + system) / 1000,
    };
  };
  let before = poll();
  const turn = (): void => {
    const now = poll();
    const idleMs = now.idleMs - before.idleMs;
    if (now.atMs - before.atMs - idleMs >= shortestMs) {
      turns.push({
        fromMs: before.atMs,
        untilMs: now.atMs,
        idleMs,
        noCoreMs: now.noCoreMs - before.noCoreMs,
        cpuMs: now.cpuMs - before.cpuMs,
      });
    }
    before = now;
    setImmediate(turn).unref();
  };
  setImmediate(turn).unref();
}

/** Returns a function that reads the main thread's total run-queue wait time, or 0 if Linux doesn't report it. */
function coreWaits(): () => number {
  let file: number;
  try {
    file = openSync('/proc/self/schedstat', 'r');
  } catch {
    return () => 0;
  }
  const text = Buffer.alloc(100);
  return () =>
    Number(text.toString('latin1', 0, readSync(file, text, 0, text.length, 0)).split(' ')[1]) / 1e6;
}

function watchCollections(): void {
  const take = (entries: readonly { readonly startTime: number; readonly duration: number }[]): void => {
    for (const { startTime, duration } of entries) {
      const fromMs = performance.timeOrigin + startTime;
      collections.push({ fromMs, untilMs: fromMs + duration });
    }
  };
  const observer = new PerformanceObserver((list) => take(list.getEntries()));
  observer.observe({ entryTypes: ['gc'] });
  process.once('exit', () => take(observer.takeRecords()));
}

function watchCommits(): void {
  const { write } = GroupCommit.prototype;
  let latest: Promise<void> | undefined;
  GroupCommit.prototype.write = function (...args) {
    const done = write.apply(this, args);
    // All writes in a batch share one promise.
    if (done !== latest) {
      latest = done;
      const fromMs = epochMs();
      const ended = (): void => {
        const untilMs = epochMs();
        if (untilMs - fromMs >= shortestMs) commits.push({ fromMs, untilMs });
      };
      done.then(ended, ended);
    }
    return done;
  };
}

function watchCalls(): void {
  const { call } = PeerLink.prototype;
  PeerLink.prototype.call = function (body, timeoutMs, callback, ...rest) {
    const fromMs = epochMs();
    const name = this.peer?.nodeId ?? '';
    const reported: typeof callback = (outcome) => {
      const untilMs = epochMs();
      if (untilMs - fromMs >= shortestMs) calls.push({ fromMs, untilMs, name });
      callback(outcome);
    };
    call.call(this, body, timeoutMs, reported, ...rest);
  };
}

function watchFailures(): void {
  const { requestEnded } = Metrics.prototype;
  Metrics.prototype.requestEnded = function (...args) {
    const [method, , , code, reason] = args;
    if (code !== 'OK') {
      const name = `${method}: ${code} ${reason}`;
      failures[name] = (failures[name] ?? 0) + 1;
    }
    requestEnded.apply(this, args);
  };
}

/** Starts the CPU profiler, and returns a function that stops it. */
function profile(): () => CpuProfile {
  const session = new Session();
  session.connect();
  session.post('Profiler.enable');
  session.post('Profiler.setSamplingInterval', { interval: samplingMicros });
  session.post('Profiler.start');
  return () => {
    let made: CpuProfile | undefined;
    // On the session's own thread, the callback runs before `post` returns.
    session.post('Profiler.stop', (error, response) => {
      if (error !== null) throw error;
      made = response.profile as CpuProfile;
    });
    if (made === undefined) throw new Error('V8 returned no profile');
    return made;
  };
}
