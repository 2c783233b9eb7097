/**
 * The names of a repository's objects, and every decision that needs only a listing of those names. A chain is one full backup and
 * the incremental backups that build on it. Chains share no objects, and objects never change, so a repository needs no lock.
 *
 *     manifests/CHAIN/BEGUN_FINISHED_CHECKSUM[_unproven|_incomplete].json.gz[.age]
 *     data/CHAIN/RUN-NUMBER.index.gz[.age]
 *     data/CHAIN/RUN-NUMBER.records.gz[.age]
 *
 * CHAIN is OPENED_CLOSES_RANDOM, and times look like 20270302T090000.000Z. Backups are kept for years, so these names must not change.
 */

export interface Chain {
  readonly name: string;
  readonly openedMs: number;
  /** No backup may start in the chain from this time on. */
  readonly closesMs: number;
}

/** What the name of a manifest says about its backup. */
export interface ListedBackup {
  readonly name: string;
  readonly chain: Chain;
  readonly begunMs: number;
  readonly finishedMs: number;
  /** The first 16 hex digits of the stored manifest's SHA-256. It tells a corrupt manifest from a wrong key. */
  readonly checksum: string;
  /** True if the backup counts as a success: it is complete, and holds only whole transactions. */
  readonly isProven: boolean;
  /** False if the backup lacks a bucket, or was read without a quorum. */
  readonly isComplete: boolean;
  readonly isEncrypted: boolean;
}

export const manifestsFolder = 'manifests/';
export const dataFolder = 'data/';
/** A chain closes when a bucket has this many layers, because a reader keeps one chunk of each layer in memory. */
export const layersMax = 64;
/** The largest accepted difference between a backup's clock and the nodes' clocks. */
export const clockSkewMsMax: number = 15 * 60_000;
/** A chain is kept, however old it is, until this many newer chains have a good backup. */
export const chainsKept = 3;

const time = String.raw`(\d{8}T\d{6}\.\d{3}Z)`;
const chainPattern = new RegExp(`^(?:${manifestsFolder}|${dataFolder})(${time}_${time}_[0-9a-f]+)/`);
const manifestPattern = new RegExp(
  String.raw`^${manifestsFolder}[^/]+/${time}_${time}_([0-9a-f]{16})(_unproven|_incomplete)?\.json\.gz(\.age)?$`,
);

export function newChain(nowMs: number, fullEveryMs: number, id: string): Chain {
  const closesMs = nowMs + fullEveryMs;
  return { name: `${timeText(nowMs)}_${timeText(closesMs)}_${id}`, openedMs: nowMs, closesMs };
}

export function namedBackup(backup: Omit<ListedBackup, 'name'>): ListedBackup {
  const { chain, begunMs, finishedMs, checksum, isProven, isComplete, isEncrypted } = backup;
  const flaw = isComplete ? '_unproven' : '_incomplete';
  const file = `${timeText(begunMs)}_${timeText(finishedMs)}_${checksum}${isProven ? '' : flaw}`;
  return { ...backup, name: `${manifestsFolder}${chain.name}/${file}.json.gz${isEncrypted ? '.age' : ''}` };
}

/** Returns the backups among the object names, newest first. The newest is the one that started last, because its data is freshest. */
export function backupsIn(names: readonly string[]): ListedBackup[] {
  const backups = names.flatMap((name): ListedBackup[] => {
    const [, begun = '', finished = '', checksum, flaw, age] = manifestPattern.exec(name) ?? [];
    const chain = chainOf(name);
    const [begunMs, finishedMs] = [timeMs(begun), timeMs(finished)];
    if (chain === undefined || checksum === undefined || Number.isNaN(begunMs + finishedMs)) return [];
    const state = { isProven: flaw === undefined, isComplete: flaw !== '_incomplete' };
    return [{ name, chain, begunMs, finishedMs, checksum, ...state, isEncrypted: age !== undefined }];
  });
  return backups.sort((a, b) => b.begunMs - a.begunMs || (a.name < b.name ? 1 : -1));
}

/** Leaves out backups from the future, which a wrong clock has dated. They would stop the schedule and silence the alert. */
export function plausibleBackups(backups: readonly ListedBackup[], nowMs: number): ListedBackup[] {
  return backups.filter(({ finishedMs }) => finishedMs <= nowMs + 2 * clockSkewMsMax);
}

/** Returns true if a backup may start in the chain. A shorter `fullEveryMs` applies at once, and a longer one from the next chain. */
export function isOpen({ openedMs, closesMs }: Chain, nowMs: number, fullEveryMs: number): boolean {
  return nowMs < Math.min(closesMs, openedMs + fullEveryMs);
}

/** Returns the newest success of each chain, in the order of `backups`. */
export function newestSuccesses(backups: readonly ListedBackup[]): ListedBackup[] {
  const byChain = new Map<string, ListedBackup>();
  for (const backup of backups)
    if (backup.isProven && !byChain.has(backup.chain.name)) byChain.set(backup.chain.name, backup);
  return [...byChain.values()];
}

function isSuperseded({ openedMs }: Chain, backups: readonly ListedBackup[]): boolean {
  const newer = backups.filter(({ chain, isProven }) => isProven && chain.openedMs > openedMs);
  return new Set(newer.map(({ chain }) => chain.name)).size >= chainsKept;
}

/** Returns true if pruning could delete the chain now, given a short enough retention period. */
export function mayExpire(chain: Chain, backups: readonly ListedBackup[]): boolean {
  const success = backups.find(({ isProven }) => isProven);
  return success !== undefined && chain.closesMs < success.begunMs && isSuperseded(chain, backups);
}

/** The objects of one chain, in the order in which they must be deleted. */
export interface ExpiredChain {
  readonly name: string;
  /** They go first, so that a crash can't leave a listed backup without its data. */
  readonly manifests: readonly string[];
  readonly data: readonly string[];
}

/**
 * Returns the chains that closed more than `keepMs` before the newest success among the `good` backups started. The current time plays
 * no part, so nothing more expires while backups fail. A listing that misses objects can only make fewer chains expire.
 */
export function expiredChains(
  names: readonly string[],
  keepMs: number,
  good: readonly ListedBackup[],
): ExpiredChain[] {
  const success = good.find(({ isProven }) => isProven);
  if (success === undefined) return [];
  const objects = new Map<string, { readonly chain: Chain; readonly names: string[] }>();
  for (const name of names) {
    const chain = chainOf(name);
    if (chain === undefined) continue;
    const found = objects.get(chain.name) ?? { chain, names: [] };
    objects.set(chain.name, found);
    found.names.push(name);
  }
  return [...objects.values()]
    .filter(({ chain }) => chain.closesMs + keepMs < success.begunMs && isSuperseded(chain, good))
    .map(({ chain, names }) => ({
      name: chain.name,
      manifests: names
        .filter((name) => name.startsWith(manifestsFolder))
        .sort()
        .reverse(),
      data: names.filter((name) => name.startsWith(dataFolder)),
    }));
}

function chainOf(objectName: string): Chain | undefined {
  const [, name, opened = '', closes = ''] = chainPattern.exec(objectName) ?? [];
  const [openedMs, closesMs] = [timeMs(opened), timeMs(closes)];
  return name === undefined || Number.isNaN(openedMs + closesMs) ? undefined : { name, openedMs, closesMs };
}

function timeText(ms: number): string {
  return new Date(ms).toISOString().replace(/[-:]/g, '');
}

function timeMs(text: string): number {
  return Date.parse(text.replace(/^(....)(..)(..)T(..)(..)/, '$1-$2-$3T$4:$5:'));
}
