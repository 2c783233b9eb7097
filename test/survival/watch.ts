/**
 * A watcher disconnects while many keys change and a node restarts. When it resumes through another node, it must receive every
 * change. If the changes then exceed what the nodes retain, it must receive a gap.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { createClient } from 'nice-grpc';
import { epochMs } from '../../bench/measurement.ts';
import { type GetResponse, ScanRequest_Content } from '../../src/gen/kindred/v1/kv.ts';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { type WatchResponse, WatchServiceDefinition } from '../../src/gen/kindred/v1/watch.ts';
import { atLeast, type Campaign, none, shown } from '../campaign/campaign.ts';
import { startCluster } from '../campaign/campaign-cluster.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { bulkWrite } from './bulk-writer.ts';
import { scanBucket } from './scanned-bucket.ts';

/** An upper bound on the change log space for one short key. */
const logBytesPerChange = 48;
const logBytesMin = 1024 * 1024;
const longKeyBytes = 1_000;
/** By this time, the other replicas keep change logs and have reported positions from which a watch can resume. */
const settledMs = 3_000;
const watchMsMax = 180_000;

export const watch: Campaign = {
  name: 'watch',
  describes:
    'a watch resumes after many changes and a node restart; it must get every change, or a gap if the log was truncated',
  defaults: { keys: 100_000, nodes: 5 },
  async run(options) {
    const { nodes, keys: changes, seconds, say } = options;
    const logBytes = Math.max(logBytesMin, changes * logBytesPerChange);
    const settings = [`watch.log_bytes=${logBytes}`];
    await using cluster = await startCluster(options, { settings });
    const [first, second, third] = cluster.nodes as readonly [RealNode, RealNode, RealNode];
    const follower = new Follower();
    const beganMs = epochMs();
    say('watching until the resume token has a log position for every replica');
    await follower.follow(first, ({ completeUntil }) => isAfter(completeUntil, beganMs + settledMs));
    const leftMs = performance.now();

    say(`${changes.toLocaleString('en')} changes while the watcher is disconnected`);
    const all = { through: cluster.others(first), level: ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM };
    let restarted: Promise<void> | undefined;
    const restart = async (): Promise<void> => {
      await first.kill('SIGKILL');
      say(`killing and restarting ${first.id}`);
      first.start();
      await first.ready();
    };
    await bulkWrite({
      ...all,
      keys: namesOf(changes, Math.ceil(changes / 2)),
      makeValue: makeChange,
      onProgress: (written) => {
        if (written >= changes / 3) restarted ??= restart();
      },
    });
    await restarted;
    await sleep(Math.max(0, leftMs + seconds * 1000 - performance.now()));
    const awaySeconds = (performance.now() - leftMs) / 1000;
    const away = follower.changes;
    const goneOn = await follower.followAll(second);
    const { gaps } = follower;
    const different = await follower.differences(cluster.nodes);

    const forgotten = Math.ceil((2 * logBytes * nodes) / (3 * longKeyBytes));
    say(`${forgotten.toLocaleString('en')} changes to long keys while the watcher is disconnected`);
    await bulkWrite({
      ...all,
      keys: namesOf(forgotten, forgotten, longKeyBytes),
      makeValue: makeChange,
    });
    const reported = follower.changes;
    await follower.followAll(third);
    return [
      shown('time disconnected', awaySeconds, 's'),
      shown('changes while disconnected', changes),
      atLeast('changes received after resuming', reported - away, changes / 4),
      shown('time to catch up', goneOn, 's', 1),
      none('gaps', gaps),
      none('keys that differ from a scan', different),
      shown('changes written to overflow the log', forgotten),
      atLeast('gaps after the overflow', follower.gaps - gaps, 1),
      none('keys that differ from a scan after the overflow', await follower.differences(cluster.nodes)),
    ];
  },
};

/** Watches the default bucket and tracks the latest state of each key. */
class Follower {
  gaps = 0;
  changes = 0;
  readonly #states = new Map<string, string>();
  #token: Uint8Array = new Uint8Array(0);

  /** Resumes after the last message, and runs until `isLast` returns true. */
  async follow(through: RealNode, isLast: (message: WatchResponse) => boolean): Promise<void> {
    const client = createClient(WatchServiceDefinition, through.channel);
    const range = { bucket: '' };
    const request = { target: { $case: 'range', value: range }, includeCurrent: true } as const;
    const signal = AbortSignal.timeout(watchMsMax);
    for await (const message of client.watch({ ...request, resumeToken: this.#token }, { signal })) {
      this.#hear(message);
      if (isLast(message)) return;
    }
    throw new Error('assertion failed: the watch ended unexpectedly');
  }

  /** Runs until all earlier writes have been received. Returns the seconds until the last change arrived. */
  async followAll(through: RealNode): Promise<number> {
    const startedMs = epochMs();
    let lastMs = startedMs;
    await this.follow(through, ({ changes, completeUntil }) => {
      if (changes.length > 0) lastMs = epochMs();
      return isAfter(completeUntil, startedMs);
    });
    return (lastMs - startedMs) / 1000;
  }

  /** Counts the keys whose state differs from a fresh scan. */
  async differences(nodes: readonly RealNode[]): Promise<number> {
    const left = new Map(this.#states);
    let different = 0;
    await scanBucket(nodes, ScanRequest_Content.CONTENT_VERSIONS, {
      onRow: (name, result) => {
        if (left.get(name) !== textOf(result)) different++;
        left.delete(name);
      },
    });
    return different + left.size;
  }

  #hear({ changes, gap, resumeToken }: WatchResponse): void {
    // A gap is followed by a full snapshot.
    if (gap) this.#states.clear();
    if (gap) this.gaps++;
    for (const { key, state } of changes) {
      const name = Buffer.from(key?.key ?? []).toString('latin1');
      const text = textOf(state);
      if (text === '') this.#states.delete(name);
      else this.#states.set(name, text);
    }
    this.changes += changes.length;
    this.#token = resumeToken;
  }
}

/** Returns an empty string if there is no value. */
function textOf(state: GetResponse | undefined): string {
  const values = (state?.versions ?? []).map(({ body }) =>
    body?.$case === 'value' ? Buffer.from(body.value.data).toString() : '',
  );
  return values.sort().join(' ');
}

function isAfter(time: WatchResponse['completeUntil'], ms: number): boolean {
  return time !== undefined && Number(time.seconds) * 1_000 + time.nanos / 1e6 > ms;
}

/** Generates `changes` key names, of which `keys` are distinct. */
function* namesOf(changes: number, keys: number, length = 0): Generator<Buffer, void, undefined> {
  for (let at = 0; at < changes; at++) yield Buffer.from(`changed/${at % keys}`.padEnd(length, '.'));
}

let made = 0;

/** Every eighth change is a deletion. */
function makeChange(): Buffer | undefined {
  made++;
  return made % 8 === 0 ? undefined : Buffer.from(`value ${made}`);
}
