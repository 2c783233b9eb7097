/**
 * Repeatedly scans a million keys while a node is lost and replaced, and while clients write and delete other keys. Every scan must
 * return each key exactly once.
 */

import { ScanRequest_Content } from '../../src/gen/kindred/v1/kv.ts';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { atLeast, type Campaign, none, shown } from '../campaign/campaign.ts';
import { startCluster } from '../campaign/campaign-cluster.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { bulkWrite, numberedKeys } from './bulk-writer.ts';
import { type ChangeSeen, GrowingCluster } from './growing-cluster.ts';
import { type EndedScan, scanBucket } from './scanned-bucket.ts';

/** The rate of concurrent writes, and also of concurrent deletes. */
const perSecond = 500;
/** The limit on preloaded keys that are deleted during the scans. */
const doomedMax = 20_000;

export const scan: Campaign = {
  name: 'scan',
  describes:
    'a node is lost and replaced during writes and deletes; each QUORUM scan must return every untouched key once',
  defaults: { keys: 1_000_000, nodes: 5 },
  async run(options) {
    const { keys, say } = options;
    await using cluster = await startCluster(options);
    const growing = new GrowingCluster(cluster, say, () => undefined);
    const { members } = growing;
    const doomed = Math.min(doomedMax, Math.ceil(keys / 10));
    say(`writing ${(keys + doomed).toLocaleString('en')} keys`);
    const all = { through: members, level: ConsistencyLevel.CONSISTENCY_LEVEL_ALL, buffered: true };
    await bulkWrite({ ...all, keys: numberedKeys('kept', keys) });
    await bulkWrite({ ...all, keys: numberedKeys('doomed', doomed) });

    const lost = members[1] as RealNode;
    const responded = Promise.withResolvers<void>();
    let isChanged = false;
    let isOver = false;
    const change = async (): Promise<ChangeSeen> => {
      await responded.promise;
      try {
        return await growing.replaceLost(lost, () => say(`${lost.id} is lost`));
      } finally {
        isChanged = true;
      }
    };
    const scanMeanwhile = async (): Promise<readonly FinishedScan[]> => {
      // The first scan goes through the victim, which is killed after its first response.
      const scans = [await scanAll([lost, ...members], responded.resolve)];
      while (!isChanged) scans.push(await scanAll(members));
      isOver = true;
      return scans;
    };
    const others = { through: members, perSecond, batch: 50 };
    const [seen, scans, written, deleted] = await Promise.all([
      change(),
      scanMeanwhile(),
      bulkWrite({ ...others, keys: numberedKeys('new', Number.POSITIVE_INFINITY, () => isOver) }),
      bulkWrite({
        ...others,
        makeValue: () => undefined,
        keys: numberedKeys('doomed', doomed, () => isOver),
      }),
    ]);
    say('the membership change is complete, and writes have stopped');
    const last = await scanAll(members);

    const missing = [...scans, last].reduce((sum, { rows }) => sum + countMissing(rows, 'kept', 0, keys), 0);
    const atRest =
      countMissing(last.rows, 'new', 0, written) + countMissing(last.rows, 'doomed', deleted, doomed);
    const back = deleted - countMissing(last.rows, 'doomed', 0, deleted);
    const sum = (of: (scan: FinishedScan) => number): number =>
      [...scans, last].reduce((total, each) => total + of(each), 0);
    return [
      shown('duration of the membership change', (seen.endedMs - seen.touchedMs) / 1000, 's', 1),
      atLeast('scans completed during the change', scans.length, 1),
      atLeast(
        'scans interrupted and resumed on another node',
        sum(({ interruptedCallEnd }) => interruptedCallEnd),
        1,
      ),
      shown('rows per second during the change', rate(scans)),
      shown('rows per second after the change', rate([last])),
      shown('keys written concurrently', written),
      shown('keys deleted concurrently', deleted),
      none('keys missing from a scan', missing),
      none(
        'keys returned twice by a scan',
        sum(({ twice }) => twice),
      ),
      none('concurrently written keys missing from the last scan', atRest),
      none('deleted keys returned by the last scan', back),
    ];
  },
};

interface FinishedScan extends EndedScan {
  readonly rows: ReadonlySet<string>;
  readonly twice: number;
}

async function scanAll(through: readonly RealNode[], onMessage?: () => void): Promise<FinishedScan> {
  const rows = new Set<string>();
  let twice = 0;
  const onRow = (name: string): void => {
    if (rows.has(name)) twice++;
    rows.add(name);
  };
  const ended = await scanBucket(through, ScanRequest_Content.CONTENT_KEYS, { onRow, onMessage });
  return { ...ended, rows, twice };
}

function countMissing(rows: ReadonlySet<string>, kind: string, from: number, to: number): number {
  let missing = 0;
  for (let at = from; at < to; at++) if (!rows.has(`${kind}/${at}`)) missing++;
  return missing;
}

function rate(scans: readonly FinishedScan[]): number {
  const rows = scans.reduce((sum, scan) => sum + scan.rows.size, 0);
  return rows / scans.reduce((sum, { seconds }) => sum + seconds, 0);
}
