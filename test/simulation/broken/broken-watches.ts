/** Bugs of watches. */

import type { BrokenVersion } from './broken-version.ts';

const feed = 'src/watch/change-feed.ts';

const bugs: readonly Omit<BrokenVersion, 'profile'>[] = [
  {
    name: 'change-told-before-stored',
    bug: 'a change is told while the disk still has the state before it',
    repeats:
      'change feeds that read beside the write: the event comes with the old value, and the new one is never told',
    patches: [{ file: feed, was: 'if (wait !== undefined) stored.add(wait);', becomes: '' }],
  },
  {
    name: 'log-name-used-again',
    bug: 'after a restart the log of changes has the name that it had before, and the same numbers mean other changes',
    repeats: 'offsets that outlive the log they point into',
    patches: [
      {
        file: 'src/node/wiring/wire-watch.ts',
        was: 'nextName: () => clock.tick(0),',
        becomes: 'nextName: () => 1,',
      },
    ],
  },
  {
    name: 'two-homes-followed-at-once',
    bug: 'every home tells of all its keys, and not only of those that are followed there',
    repeats: 'consumers that read several replicas without order: states go back',
    patches: [
      {
        file: 'src/watch/followed-share.ts',
        was: 'return list.find((node) => replicas.includes(node)) === this.#self;',
        becomes: 'return replicas.includes(this.#self) && list.length > 0;',
      },
    ],
  },
  {
    name: 'gap-not-told',
    bug: 'a watch goes on at another home and does not say that changes may be missing',
    repeats: 'subscriptions that are made again in silence',
    patches: [{ file: 'src/watch/watch-run.ts', was: 'isGap = true;', becomes: '' }],
  },
  {
    name: 'watch-moves-too-early',
    bug: 'a watch goes on in the log of another home behind a comparison whose repairs the client has not been told yet',
    repeats:
      'replicas that take over at the newest offset that they were told, whatever the consumer has read',
    patches: [
      {
        file: 'src/core/watch/compared-replicas.ts',
        was: 'endedAt <= position && place !== undefined',
        becomes: 'place !== undefined',
      },
    ],
  },
  {
    name: 'watch-moves-to-the-end',
    bug: 'a watch that moves to another home goes on at the end of its log',
    repeats: 'consumers that start at the newest offset after a failover',
    patches: [
      {
        file: 'src/watch/watch-round.ts',
        was: 'if (point === undefined) await',
        becomes: 'if (point === undefined || point.ahead.length > 0) await',
      },
    ],
  },
  {
    name: 'place-read-after-the-comparison',
    bug: 'a home is asked how far its log has come when a comparison has ended, so what it took meanwhile is passed over',
    repeats: 'a copy and the offset behind it that are read in the wrong order',
    patches: [
      {
        file: 'src/repair/anti-entropy/exchange-run.ts',
        was: 'const ended = await this.#peer.end();',
        // Beside the last question, so that comparisons take no longer than they would.
        becomes: 'const [ended] = await Promise.all([this.#peer.end(), this.#peer.readTree(0, [])]);',
      },
    ],
  },
  {
    name: 'events-queued-for-each-watcher',
    bug: 'changes are read and queued for a client that does not take them',
    repeats: 'etcd and others: a slow watcher fills the memory of the server',
    patches: [{ file: 'src/watch/watch-round.ts', was: 'await this.#telling;', becomes: '' }],
  },
  {
    name: 'watch-begins-unsettled',
    bug: 'a client is told to read before other homes hold what the followed one has',
    repeats: 'a list and a watch that do not meet: what is written between them is in neither',
    patches: [
      {
        file: 'src/watch/settled-changes.ts',
        was: 'if (this.#isSettled(share, position)) return true;',
        becomes: 'if (position >= 0) return true;',
      },
    ],
  },
];

export const brokenWatches: readonly BrokenVersion[] = bugs.map((bug) => ({ ...bug, profile: 'watches' }));
