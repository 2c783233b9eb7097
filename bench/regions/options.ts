/** The options of `bench regions`. */

export const regionRowNames = [
  'latency',
  'each-quorum',
  'bytes',
  'lag',
  'barrier',
  'slow-link',
  'cut',
  'memory',
  'linearizable',
  'single-region',
] as const;
export type RegionRowName = (typeof regionRowNames)[number];

export interface RegionsFlags {
  readonly rows: readonly RegionRowName[];
  readonly loadPercent: number;
  readonly commit: string;
  readonly quick?: boolean;
  readonly rounds?: number;
  /** The length of a phase. */
  readonly seconds?: number;
  readonly keys?: number;
  readonly cutSeconds?: number;
  readonly longCutSeconds?: number;
}

export type RegionsOptions = Required<RegionsFlags>;

export const roundTripMs = 80;
export const valueBytes = 1024;

const fullSize = { quick: false, rounds: 3, seconds: 10, keys: 100_000, cutSeconds: 60, longCutSeconds: 600 };
const quickSize = { quick: true, rounds: 1, seconds: 3, keys: 5_000, cutSeconds: 20, longCutSeconds: 30 };

/** `--quick` shortens the defaults, but explicit options take precedence. */
export function withDefaults(flags: RegionsFlags): RegionsOptions {
  return { ...(flags.quick === true ? quickSize : fullSize), ...flags };
}
