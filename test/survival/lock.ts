/**
 * Client processes take one lock in turn, and its holder is stopped again and again until another one has it. Do the tokens let what
 * the lock protects tell the new holder from the old one?
 */

import { type ChildProcess, fork } from 'node:child_process';
import { endWithThisProcess } from '../../bench/targets/child-processes.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { atLeast, atMost, type Campaign, shown } from './campaign.ts';
import { startLinearizable } from './linearizable-cluster.ts';
import type { LockMessage } from './lock-process.ts';
import { waitFor } from './survival-cluster.ts';

const program = new URL('lock-process.ts', import.meta.url);
const takenWithinMs = 120_000;

export const lock: Campaign = {
  name: 'lock',
  describes:
    'clients take a lock whose holder is stopped again and again: each new holder has a greater token',
  defaults: { seconds: 1, keys: 1, rounds: 20, clients: 20 },
  async run({ nodes, engine, seconds, rounds, clients = 2, say }) {
    await using cluster = await startLinearizable({ nodes, engine });
    const endpoints = cluster.nodes.map(({ host, ports }) => `${host}:${ports.client}`);
    const ttlMs = seconds * 1000;
    const resource = new FencedResource(ttlMs, say);
    const processes = Array.from({ length: clients }, () => {
      const child = fork(program, [linearizableBucket.name, String(ttlMs), ...endpoints]);
      endWithThisProcess(child);
      // A stopped process does not notice that this one has gone.
      cluster.chaos.directory.note(child.pid);
      return child.on('message', (message: LockMessage) => resource.hear(child, message));
    });
    try {
      for (let round = 0; round < rounds; round++) {
        await waitFor('somebody takes the lock', takenWithinMs, resource.stopNextHolder());
        await waitFor('another one takes it', ttlMs + takenWithinMs, async () => resource.isStoppedOutbid);
        resource.stopped?.kill('SIGCONT');
        await waitFor('the former holder writes', takenWithinMs, async () => resource.stopped === undefined);
      }
    } finally {
      for (const child of processes) child.kill('SIGKILL');
    }
    const ended = processes.filter(({ exitCode }) => exitCode !== null).length;
    return [
      shown('holders that were stopped', rounds),
      shown('times that the lock was taken', resource.takings),
      atLeast('late writes of stopped holders that were refused', resource.refused, 1, ''),
      atMost('tokens that are not greater than that of an earlier holder', resource.smallerTokens, 0, '', 0),
      atMost('holders at the same time, though neither lock had expired', resource.overlaps, 0, '', 0),
      atMost('clients that crashed', ended, 0, '', 0),
    ];
  },
};

/** When a client was told to try, and the greatest token until then. */
interface Attempt {
  readonly atMs: number;
  readonly greatestToken: number;
}

/** What the lock protects. It refuses a token that is smaller than one it has seen. */
class FencedResource {
  takings = 0;
  refused = 0;
  smallerTokens = 0;
  overlaps = 0;
  /** The holder that was stopped, until it writes. */
  stopped: ChildProcess | undefined;
  readonly #ttlMs: number;
  readonly #say: (line: string) => void;
  #isStopDue = false;
  #greatest = 0;
  #stoppedToken = 0;
  readonly #attempts = new Map<ChildProcess, Attempt>();
  /** Clients that have taken the lock, and have not been told to release it. */
  readonly #holders = new Map<ChildProcess, Attempt>();
  readonly #tokens = new Set<number>();

  constructor(ttlMs: number, say: (line: string) => void) {
    this.#ttlMs = ttlMs;
    this.#say = say;
  }

  /** Whether another client has got a greater token than the one that was stopped last. */
  get isStoppedOutbid(): boolean {
    return this.#greatest > this.#stoppedToken;
  }

  /** Stops the next client that takes the lock. Returns a condition that says whether this has happened. */
  stopNextHolder(): () => Promise<boolean> {
    this.#isStopDue = true;
    return async () => !this.#isStopDue;
  }

  hear(child: ChildProcess, message: LockMessage): void {
    switch (message.kind) {
      case 'ready':
        this.#attempts.set(child, { atMs: performance.now(), greatestToken: this.#greatest });
        break;
      case 'taken':
        this.#taken(child, message.token);
        break;
      case 'write':
        this.#holders.delete(child);
        if (child !== this.stopped) break;
        this.stopped = undefined;
        if (message.token < this.#greatest) this.refused++;
        break;
      case 'failed':
        this.#say(`a client tries again: ${message.why}`);
    }
    // An answer to a client that has just been killed is lost, which does no harm.
    child.send('go on', () => {});
  }

  #taken(child: ChildProcess, token: number): void {
    const attempt = this.#attempts.get(child) as Attempt;
    this.takings++;
    // Messages of different processes may overtake each other, so only tokens from before this attempt count as earlier.
    if (token <= attempt.greatestToken || this.#tokens.has(token)) this.smallerTokens++;
    this.#tokens.add(token);
    this.#greatest = Math.max(this.#greatest, token);
    this.#holders.set(child, attempt);
    const unexpired = [...this.#holders.values()].filter(
      ({ atMs }) => performance.now() - atMs < this.#ttlMs,
    );
    if (unexpired.length > 1) this.overlaps++;
    if (!this.#isStopDue) return;
    this.#isStopDue = false;
    this.stopped = child;
    this.#stoppedToken = token;
    child.kill('SIGSTOP');
  }
}
