/**
 * Settings that keep a node from mistaking a stalled test machine for overload or a slow replica. Every release accepts them.
 *
 * No setting keeps a leader from stepping down after a second without a majority. Send linearizable writes to node processes with
 * `retryingClient`. Nodes in the test's process don't need it, because they run on the clock of `pause-free-env.ts`.
 */

const tolerantSettings = {
  limits: { queue_ms_max: 30_000 },
  // A deleted bucket's name stays reserved for `request_ms_max`, so a test that waits for the name should lower both timeouts.
  timeouts: { request_ms: 30_000, request_ms_max: 30_000 },
} as const;

/** By default, a peer is suspect after a pause of 3 s, and a disk is slow at 100 ms. This setting raises both limits, the latter to 750 ms. */
const failureDetector = { acceptable_pause_ms: 15_000 } as const;

/** Add these flags unless the test waits for the cluster to notice a paused node, a network cut or a slow disk. */
export const patientDetectorFlags: readonly string[] = [
  '--set',
  `failure_detector.acceptable_pause_ms=${failureDetector.acceptable_pause_ms}`,
];

/** Makes empty nodes found their cluster without `kindred cluster init`. The releases before 0.7.0 always do, and reject the setting. */
export const selfFoundingFlags: readonly string[] = ['--set=initial_cluster_state=new'];

/** The profile as flags of `kindred server` and `kindred dev`. Later flags take precedence. */
export const tolerantFlags: readonly string[] = Object.entries(tolerantSettings).flatMap(
  ([section, fields]) =>
    Object.entries(fields).flatMap(([name, value]) => ['--set', `${section}.${name}=${value}`]),
);

/** Adds the profile and the patient failure detector to a configuration in the file format. The fields of `settings` take precedence. */
export function withTolerantSettings(settings: Readonly<Record<string, unknown>>): Record<string, unknown> {
  const sections = Object.entries({ ...tolerantSettings, failure_detector: failureDetector }).map(
    ([section, fields]) => [section, { ...fields, ...(settings[section] as object | undefined) }],
  );
  return { ...settings, ...Object.fromEntries(sections) };
}
