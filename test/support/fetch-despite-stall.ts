/** Lets a test run an application with the clients' default timeout, even on a machine that can stall for longer. */

/** A client gives up within a second of its five-second timeout, if its next backoff would pass that timeout. */
const timedOutMs = 4_000;

/** Sends a request again, once, if it failed only after the timeout. Any quicker failure is the application's fault, and is returned. */
export async function fetchDespiteStall(url: string, options: RequestInit): Promise<Response> {
  const sentMs = performance.now();
  const response = await fetch(url, options);
  if (response.status !== 500 || performance.now() - sentMs < timedOutMs) return response;
  await response.body?.cancel();
  return await fetch(url, options);
}
