/**
 * Client processes take one lock in turn, and its holder is stopped again and again until another one has it. Do the tokens let what
 * the lock protects tell the new holder from the old one?
 */

import { type ChildProcess, fork } from 'node:child_process';
import { endWithThisProcess } from '../../bench/child-processes.ts';
import { pause } from '../chaos/program.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { atLeast, atMost, type Campaign, shown } from './campaign.ts';
import { startLinearizable } from './linearizable-cluster.ts';
import type { LockMessage } from './lock-process.ts';
import { waitFor } from './survival-cluster.ts';

const program = new URL('lock-process.ts', import.meta.url);
const takenWithinMs = 120_000;
const betweenMs = 300;

export const lock: Campaign = {
  name: 'lock',
  describes:
    'clients take a lock whose holder is stopped again and again: each new holder has a greater token',
  defaults: { seconds: 1, keys: 1, rounds: 20, clients: 20 },
  async run({ nodes, engine, seconds, rounds, clients = 2 }) {
    await using cluster = await startLinearizable({ nodes, engine });
    const endpoints = cluster.nodes.map(({ host, ports }) => `${host}:${ports.client}`);
    const resource = new FencedResource();
    const processes = Array.from({ length: clients }, () => {
      const child = fork(program, [linearizableBucket.name, String(seconds * 1000), ...endpoints]);
      endWithThisProcess(child);
      return child.on('message', (message: LockMessage) => resource.hear(child, message));
    });
    try {
      for (let round = 0; round < rounds; round++) {
        await waitFor('somebody takes the lock', takenWithinMs, resource.stopNextHolder());
        const { stopped, takings } = resource;
        await waitFor('another one takes it', takenWithinMs, async () => resource.takings > takings);
        stopped?.kill('SIGCONT');
        await pause(betweenMs);
      }
    } finally {
      for (const child of processes) child.kill('SIGKILL');
    }
    return [
      shown('holders that were stopped', rounds),
      atLeast('times that the lock was taken', resource.takings, 2 * rounds, ''),
      atLeast('late writes of stopped holders that their token gave away', resource.refused, 1, ''),
      atMost('tokens that are not greater than that of an earlier holder', resource.smallerTokens, 0, '', 0),
    ];
  },
};

/** What the lock protects. It refuses a token that is smaller than one it has seen. */
class FencedResource {
  takings = 0;
  refused = 0;
  smallerTokens = 0;
  stopped: ChildProcess | undefined;
  #isStopDue = false;
  #greatest = 0;
  /** The greatest token at the time when each client was last told to try. */
  readonly #greatestBefore = new Map<ChildProcess, number>();
  readonly #tokens = new Set<number>();

  /** Stops the next client that takes the lock. Returns a condition that says whether this has happened. */
  stopNextHolder(): () => Promise<boolean> {
    this.#isStopDue = true;
    return async () => !this.#isStopDue;
  }

  hear(child: ChildProcess, message: LockMessage): void {
    switch (message.kind) {
      case 'ready':
        this.#greatestBefore.set(child, this.#greatest);
        break;
      case 'taken':
        this.#taken(child, message.token);
        break;
      case 'write':
        if (message.token < this.#greatest) this.refused++;
    }
    child.send('go on');
  }

  #taken(child: ChildProcess, token: number): void {
    this.takings++;
    // Messages of different processes may overtake each other, so only tokens from before this attempt count as earlier.
    if (token <= (this.#greatestBefore.get(child) ?? 0) || this.#tokens.has(token)) this.smallerTokens++;
    this.#tokens.add(token);
    this.#greatest = Math.max(this.#greatest, token);
    if (!this.#isStopDue) return;
    this.#isStopDue = false;
    this.stopped = child;
    child.kill('SIGSTOP');
  }
}
