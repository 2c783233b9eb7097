/** Only operations that complete within the window count. The bounds are Unix milliseconds, so that all processes agree. */
export interface Window {
  readonly fromMs: number;
  readonly untilMs: number;
}

/** A driver's samples from one window. */
export interface Samples {
  /** The number of successful operations. */
  readonly operations: number;
  readonly failures: number;
  readonly firstFailure: string | undefined;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
}

/** The result of one load in one window. */
export interface Measurement extends Samples {
  /** Successful operations per second. */
  readonly perSecond: number;
  /** The CPU time of all servers per successful operation, or `undefined` if it can't be read. */
  readonly cpuMicros: number | undefined;
  /** The same for each server, in the order of the endpoints. */
  readonly cpuMicrosEach: readonly number[] | undefined;
}

/** Combines a driver's samples with the CPU time that each server used per second. */
export function measurementOf<Seen extends Samples>(
  samples: Seen,
  cpuMicrosPerSecond: readonly number[] | undefined,
  windowMs: number,
): Seen & Measurement {
  const perSecond = (samples.operations / windowMs) * 1000;
  const cpuMicrosEach = perSecond === 0 ? undefined : cpuMicrosPerSecond?.map((each) => each / perSecond);
  return {
    ...samples,
    perSecond,
    cpuMicros: cpuMicrosEach?.reduce((sum, each) => sum + each, 0),
    cpuMicrosEach,
  };
}

/** Returns monotonic Unix time in milliseconds, with microsecond precision. */
export function epochMs(): number {
  return performance.timeOrigin + performance.now();
}
