/** Settings that several scenarios share, in the format of the configuration file. */

export type Settings = Readonly<Record<string, unknown>>;

export const locks: Settings = { name: 'locks', conflict_policy: 'linearizable' };

/** Returns a bucket with the given number of copies in each region. It reads and writes at LOCAL_QUORUM. */
export function localBucket(name: string, copies: Readonly<Record<string, number>>): Settings {
  return { name, copies, read_level: 'local-quorum', write_level: 'local-quorum' };
}

export const noAntiEntropy: Settings = { anti_entropy: { enabled: false } };

/** The shortest tombstone grace period that a node accepts with the request timeout of scenarios. */
export const shortGrace: Settings = { tombstones: { grace_ms: 15_000 }, hints: { age_ms_max: 3_000 } };

/** With a grace period under the retry window of ten minutes, no transaction commits through the journal. */
export const twoPhaseOnly: Settings = { tombstones: { grace_ms: 540_000 }, hints: { age_ms_max: 120_000 } };
