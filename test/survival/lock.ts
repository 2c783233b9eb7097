/**
 * Clients compete for one lock, and its holder is repeatedly paused until another client acquires it. Fencing tokens must let the
 * protected resource distinguish the new holder from the old one.
 */

import { type ChildProcess, fork } from 'node:child_process';
import { endWithThisProcess } from '../../bench/targets/child-processes.ts';
import { atLeast, type Campaign, none, shown } from '../campaign/campaign.ts';
import { startCluster } from '../campaign/campaign-cluster.ts';
import { waitFor } from '../support/clusters/until.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import type { LockMessage } from './lock-process.ts';

const program = new URL('lock-process.ts', import.meta.url);
const takenWithinMs = 120_000;

export const lock: Campaign = {
  name: 'lock',
  describes:
    'clients compete for a lock whose holder is repeatedly paused; each new holder must get a greater token',
  defaults: { seconds: 1, keys: 1, rounds: 20, clients: 20 },
  async run(options) {
    const { seconds, rounds, clients = 2, say } = options;
    await using cluster = await startCluster(options, { buckets: [linearizableBucket] });
    const endpoints = cluster.nodes.map(({ address }) => address);
    const ttlMs = seconds * 1000;
    const resource = new FencedResource(ttlMs, say);
    const processes = Array.from({ length: clients }, () => {
      const child = fork(program, [linearizableBucket.name, String(ttlMs), ...endpoints]);
      endWithThisProcess(child);
      // A paused process wouldn't notice that its parent has exited.
      options.directory.note(child.pid);
      return child.on('message', (message: LockMessage) => resource.hear(child, message));
    });
    try {
      for (let round = 0; round < rounds; round++) {
        await waitFor('a client acquires the lock', takenWithinMs, resource.stopNextHolder());
        await waitFor(
          'another client acquires the lock',
          ttlMs + takenWithinMs,
          async () => resource.isStoppedSuperseded,
        );
        resource.stopped?.kill('SIGCONT');
        await waitFor('the former holder writes', takenWithinMs, async () => resource.stopped === undefined);
      }
    } finally {
      for (const child of processes) child.kill('SIGKILL');
    }
    const ended = processes.filter(({ exitCode }) => exitCode !== null).length;
    return [
      shown('holders paused', rounds),
      shown('lock acquisitions', resource.takings),
      atLeast('late writes from paused holders that were rejected', resource.rejected, 1),
      none('tokens that did not increase', resource.smallerTokens),
      none('concurrent holders of unexpired locks', resource.overlaps),
      none('clients that crashed', ended),
    ];
  },
};

/** The start time of an attempt, and the greatest token at that time. */
interface Attempt {
  readonly atMs: number;
  readonly greatestToken: number;
}

/** The resource that the lock protects. It rejects any token that is smaller than one it has seen. */
class FencedResource {
  takings = 0;
  rejected = 0;
  smallerTokens = 0;
  overlaps = 0;
  /** The paused holder, until it writes. */
  stopped: ChildProcess | undefined;
  readonly #ttlMs: number;
  readonly #say: (line: string) => void;
  #isStopDue = false;
  #greatest = 0;
  #stoppedToken = 0;
  readonly #attempts = new Map<ChildProcess, Attempt>();
  /** The clients that have acquired the lock and have not yet been asked to release it. */
  readonly #holders = new Map<ChildProcess, Attempt>();
  readonly #tokens = new Set<number>();

  constructor(ttlMs: number, say: (line: string) => void) {
    this.#ttlMs = ttlMs;
    this.#say = say;
  }

  /** True if another client has a greater token than the most recently paused holder. */
  get isStoppedSuperseded(): boolean {
    return this.#greatest > this.#stoppedToken;
  }

  /** Pauses the next client that acquires the lock. Returns a predicate that reports whether that has happened. */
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
        if (message.token < this.#greatest) this.rejected++;
        break;
      case 'failed':
        this.#say(`a client is retrying: ${message.why}`);
    }
    // It is harmless to lose a message to a client that was just killed.
    child.send('continue', () => {});
  }

  #taken(child: ChildProcess, token: number): void {
    const attempt = this.#attempts.get(child) as Attempt;
    this.takings++;
    // Messages from different processes can be reordered, so only tokens from before this attempt count as earlier.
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
