/**
 * Runs `work` up to `attemptsMax` times, and throws its last error. `mayRetry` decides whether an error is worth another attempt, and
 * may wait before it returns.
 */
export async function withRetries<Result>(
  attemptsMax: number,
  work: () => Promise<Result>,
  mayRetry: (error: unknown) => boolean | Promise<boolean>,
): Promise<Result> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await work();
    } catch (error) {
      if (attempt >= attemptsMax || !(await mayRetry(error))) throw error;
    }
  }
}
