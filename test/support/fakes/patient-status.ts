import { onTestFinished, vi } from 'vitest';
import { ClusterClient } from '../../../src/toolkit/client/client.ts';

/** `kindred status` gives each node two seconds, regardless of `--timeout`. This function lifts that limit for the current test. */
export function waitForEveryNode(): void {
  const { withTimeouts } = ClusterClient.prototype;
  const spy = vi.spyOn(ClusterClient.prototype, 'withTimeouts').mockImplementation(function (
    this: ClusterClient,
  ) {
    return withTimeouts.call(this, { timeoutMs: 600_000 });
  });
  onTestFinished(() => spy.mockRestore());
}
