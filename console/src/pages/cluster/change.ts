import { queryClient } from '../../api/query-client.ts';

/** Runs a call that changes the cluster. It refreshes the page even after a failure, because the change may have been applied. */
export async function change(call: (options: { timeoutMs: number }) => Promise<unknown>): Promise<void> {
  try {
    await call({ timeoutMs: 60_000 });
  } finally {
    const names = ['cluster-status', 'buckets', 'topology', 'operations'];
    await Promise.all(names.map((name) => queryClient.invalidateQueries({ queryKey: [name] })));
  }
}
