/** Bugs in watches. */

import type { BrokenVersion } from './broken-version.ts';

const feed = 'src/watch/change-feed.ts';
const expiryScenarios = 'test/simulation/scenarios/watch-expiry.test.ts';
const leaseScenarios = 'test/simulation/scenarios/leases.test.ts';

const bugs: readonly Omit<BrokenVersion, 'profile'>[] = [
  {
    name: 'change-told-before-stored',
    bug: 'a change is delivered while the disk still has the previous state',
    repeats:
      'change feeds that race with the write: the event has the old value, and the new one is never delivered',
    patches: [{ file: feed, was: 'if (wait !== undefined) stored.add(wait);', becomes: '' }],
  },
  {
    name: 'touch-not-told',
    bug: 'a touch that changes a TTL does not enter the change log, so a watcher keeps the old expiration time',
    repeats: 'change feeds that ignore changes to metadata',
    caughtBy: 'test/simulation/directed-plans.test.ts',
    patches: [
      {
        file: 'src/watch/core/visible-change.ts',
        was: 'return !onlyReclaims(before, after);',
        becomes: `{
          const shape = (record) => JSON.stringify(decodeRecord(record).versions.map(({ dot, expiresAt }) => [dot, expiresAt === undefined]));
          const isTouch = before instanceof Uint8Array && decodeRecord(after).state === undefined && shape(before) === shape(after);
          return !isTouch && !onlyReclaims(before, after);
        }`,
      },
    ],
  },
  {
    name: 'log-name-used-again',
    bug: 'the change log reuses its name after a restart, so the same offsets refer to different changes',
    repeats: 'offsets that outlive the log they point into',
    caughtBy: 'test/simulation/scenarios/watch.test.ts',
    patches: [
      {
        file: 'src/watch/build-watch.ts',
        was: 'return logName;',
        becomes: 'return 1;',
      },
    ],
  },
  {
    name: 'two-homes-followed-at-once',
    bug: 'every replica reports all of its keys, not only those that the watch follows there',
    repeats: 'consumers that read several replicas without ordering, so states go backward',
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
    bug: 'a watch moves to another replica without reporting a gap',
    repeats: 'silent resubscriptions',
    patches: [{ file: 'src/watch/watch-run.ts', was: 'this.#isGap = true;', becomes: '' }],
  },
  {
    name: 'watch-moves-too-early',
    caughtBy: 'src/watch/core/compared-replicas.test.ts',
    bug: 'a watch resumes on another replica after an anti-entropy exchange whose repairs the client has not received yet',
    repeats: 'replicas that take over at the newest known offset, regardless of what the consumer has read',
    patches: [
      {
        file: 'src/watch/core/compared-replicas.ts',
        was: 'endedAt <= position && place !== undefined',
        becomes: 'place !== undefined',
      },
    ],
  },
  {
    name: 'watch-moves-to-the-end',
    bug: 'a watch that moves to another replica resumes at the end of its log',
    repeats: 'consumers that start at the newest offset after a failover',
    patches: [
      {
        file: 'src/watch/watch-round.ts',
        was: 'if (isNew) await',
        becomes: 'if (isNew || this.#ahead.length > 0) await',
      },
    ],
  },
  {
    name: 'place-read-after-the-comparison',
    bug: 'the log position of a replica is read after an anti-entropy exchange, so writes during the exchange are skipped',
    repeats: 'a snapshot and its log offset that are read in the wrong order',
    caughtBy: 'src/repair/anti-entropy/exchange-run.test.ts',
    patches: [
      {
        file: 'src/repair/anti-entropy/exchange-run.ts',
        was: 'const ended = await this.#peer.end();',
        // Run it concurrently with the last request, so that exchanges take no longer than usual.
        becomes: 'const [ended] = await Promise.all([this.#peer.end(), this.#peer.readTree(0, [])]);',
      },
    ],
  },
  {
    name: 'events-queued-for-each-watcher',
    bug: 'changes are queued for a client that does not consume them',
    repeats: 'etcd and others: a slow watcher fills the memory of the server',
    patches: [
      { file: 'src/watch/watch-round.ts', was: 'await watcher.notify(', becomes: 'void watcher.notify(' },
    ],
  },
  {
    name: 'shared-event-dropped-for-one-watch',
    bug: 'a change that concerns several watches of one subscription does not wake the first of them',
    repeats: 'watcher groups that skip a member',
    patches: [
      {
        file: 'src/watch/subscription.ts',
        was: 'of this.#index.itemsAt(nameOf(key)))',
        becomes: 'of this.#index.itemsAt(nameOf(key)).filter((_, at, all) => at > 0 || all.length === 1))',
      },
    ],
  },
  {
    name: 'subscription-not-widened',
    bug: 'a subscription keeps reading only the keys of its first watch',
    repeats: 'shared subscriptions whose filter ignores a later subscriber',
    patches: [
      {
        file: 'src/watch/subscription.ts',
        was: 'widened(this.#keys, subscriber.keys)',
        becomes: 'this.#keys',
      },
    ],
  },
  {
    name: 'listing-skips-uncertain-keys',
    caughtBy: 'test/simulation/scenarios/watch.test.ts',
    bug: 'a listing omits the keys whose index entries leave their state open, such as those with siblings',
    repeats: 'list requests that trust a summary instead of the data',
    patches: [
      { file: 'src/watch/listed-page.ts', was: "entry.kind === 'dead'", becomes: "entry.kind !== 'value'" },
    ],
  },
  {
    name: 'watch-begins-unsettled',
    bug: 'a watch reports that it is synced before the other replicas have the writes of the followed one',
    repeats: 'a gap between a list and a watch: writes in between appear in neither',
    patches: [
      {
        file: 'src/watch/settled-changes.ts',
        was: 'if (query.share.partitions.length === 0) return true;',
        becomes: 'if (query.share.partitions.length >= 0) return true;',
      },
    ],
  },
  {
    name: 'cut-off-node-keeps-watches',
    bug: 'a node that has lost its quorum keeps its watches open, although it no longer hears of changes',
    repeats: 'etcd-io/etcd#8980 and kubernetes/kubernetes#89488: watches on a partitioned member go stale',
    patches: [
      {
        file: 'src/membership/stream-guard.ts',
        was: 'if (this.#lost.size === 0) return undefined;',
        becomes: 'if (this.#lost.size >= 0) return undefined;',
      },
    ],
  },
  {
    name: 'watch-waits-for-anti-entropy',
    bug: 'a new watch waits for an anti-entropy exchange of all buckets, although it watches only one',
    repeats: 'watches that do not start while a member catches up on unrelated keys',
    patches: [
      {
        file: 'src/watch/build-watch.ts',
        was: 'antiEntropy.compareKeys(peer, replication, keys)',
        becomes: 'antiEntropy.compare({ peer, replication })',
      },
    ],
  },
  {
    name: 'expiry-reported-unread',
    bug: 'a watch reports expiry without checking whether the key was renewed',
    repeats: 'caches that expire keys by their own stale TTL',
    caughtBy: expiryScenarios,
    patches: [
      {
        file: 'src/watch/api/expiring-keys.ts',
        was: 'await unlessFailed(read(recordKeyOf(state)));',
        becomes: '{ state: GetResponse_State.STATE_ABSENT, versions: [] };',
      },
    ],
  },
  {
    name: 'lease-ends-on-one-replica',
    bug: 'a watch reports the end of a lease because the nearest replica shows no renewal',
    repeats: 'follower reads that decide an expiry',
    caughtBy: leaseScenarios,
    patches: [
      {
        file: 'src/watch/api/expiring-keys.ts',
        was: 'if (renewedMs !== undefined) return renewedMs;',
        becomes: `if (renewedMs !== undefined) return renewedMs;
          if (stored !== undefined)
            for (const state of [...lease.attached]) for (const each of [...state.listeners]) each.expired(state);`,
      },
    ],
  },
  {
    name: 'uncommitted-renewal-delays-expiry',
    bug: 'a watch postpones the expiry of a lease because of a renewal that only a deposed leader has stored',
    repeats: 'dirty reads on a deposed leader',
    caughtBy: leaseScenarios,
    patches: [
      {
        file: 'src/linearizable/committed-reads.ts',
        was: ' || !this.#commitsLocalRecord(leader, key)',
        becomes: '',
      },
    ],
  },
  {
    name: 'late-renewal-waits',
    bug: 'a renewal waits for its batch although the lease is about to expire',
    repeats: 'batching that ignores deadlines',
    caughtBy: leaseScenarios,
    patches: [
      {
        file: 'src/key-value/linearizable/renewal-batches.ts',
        was: 'if (!mayWait(renewal, local.state, local.ageMs, nowMicros)) return undefined;',
        becomes: '',
      },
    ],
  },
  {
    name: 'locks-reported-as-changes',
    bug: 'locking and unlocking a key produce watch events',
    repeats: 'change feeds that expose aborted transactions',
    caughtBy: expiryScenarios,
    patches: [
      {
        file: 'src/watch/change-filter.ts',
        was: 'if (isVisibleChange(place.recordKey, before, after))',
        becomes: 'if (after !== undefined)',
      },
    ],
  },
  {
    name: 'repair-without-gap',
    bug: 'a watch sends the replacement for a corrupt record as an ordinary change, although it may be older',
    repeats: 'change feeds that trust a replica which has lost data',
    caughtBy: 'test/simulation/scenarios/watch-corruption.test.ts',
    patches: [
      { file: feed, was: 'if (wasCorrupt) this.#replacedAt', becomes: 'if (false) this.#replacedAt' },
    ],
  },
  {
    name: 'abandoned-commit-unwatched',
    bug: 'a watch never reports a committed write whose coordinator died',
    repeats: 'change feeds that wait for a reader to resolve an intent',
    caughtBy: expiryScenarios,
    patches: [
      { file: 'src/watch/change-filter.ts', was: 'if (hasStagedWrite(after)) {', becomes: 'if (false) {' },
    ],
  },
];

export const brokenWatches: readonly BrokenVersion[] = bugs.map((bug) => ({ ...bug, profile: 'watches' }));
