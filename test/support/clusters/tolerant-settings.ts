/** Settings that keep a node from mistaking a stalled test machine for overload or a slow replica. Every release accepts them. */

const tolerantSettings = {
  limits: { queue_ms_max: 30_000 },
  // A deleted bucket's name stays reserved for `request_ms_max`, so a test that waits for the name should lower both timeouts.
  timeouts: { request_ms: 30_000, request_ms_max: 30_000 },
} as const;

/** The profile as flags of `kindred server` and `kindred dev`. Later flags take precedence. */
export const tolerantFlags: readonly string[] = Object.entries(tolerantSettings).flatMap(
  ([section, fields]) =>
    Object.entries(fields).flatMap(([name, value]) => ['--set', `${section}.${name}=${value}`]),
);

/** Adds the profile to a configuration in the file format. The fields of `settings` take precedence. */
export function withTolerantSettings(settings: Readonly<Record<string, unknown>>): Record<string, unknown> {
  const sections = Object.entries(tolerantSettings).map(([section, fields]) => [
    section,
    { ...fields, ...(settings[section] as object | undefined) },
  ]);
  return { ...settings, ...Object.fromEntries(sections) };
}
