/** Reads settings from environment variables. For example, `KINDRED_TIMEOUTS_REQUEST_MS` sets `timeouts.request_ms`. */

import { ConfigError } from './config-error.ts';
import { nearest } from './nearest-name.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

export function environmentName(path: string): string {
  return `KINDRED_${path.replaceAll('.', '_').toUpperCase()}`;
}

export interface EnvironmentSetting {
  readonly path: string;
  readonly value: string;
  /** The name of the variable. */
  readonly name: string;
}

/** Variables that belong to the CLI or the client libraries, and aren't settings. */
const OTHER_VARIABLES: ReadonlySet<string> = new Set([
  'KINDRED_BACKUP_KEY_FILE',
  'KINDRED_BIN',
  'KINDRED_CONFIG',
  'KINDRED_ENDPOINT',
  'KINDRED_CA',
  'KINDRED_CERT',
  'KINDRED_KEY',
  'KINDRED_TOKEN',
  'KINDRED_REGION',
  'KINDRED_FAILOVER',
  'KINDRED_CLUSTER',
  'KINDRED_CLUSTERS',
  'KINDRED_LOCK_TOKEN',
]);

/**
 * Extracts the settings at `paths` from the environment. Throws ConfigError for an unknown `KINDRED_` variable, so that a typo
 * doesn't silently select a default.
 */
export function readEnvironment(environment: Environment, paths: Iterable<string>): EnvironmentSetting[] {
  const pathOf = new Map([...paths].map((path) => [environmentName(path), path]));
  const settings: EnvironmentSetting[] = [];
  const problems: string[] = [];
  for (const [name, value] of Object.entries(environment)) {
    if (!name.startsWith('KINDRED_') || value === undefined) continue;
    const path = pathOf.get(name);
    if (path !== undefined) {
      // Node replaces invalid UTF-8 with U+FFFD, which could make two different paths equal.
      if (value.includes('\ufffd')) problems.push(`${name}: the value is not valid UTF-8`);
      settings.push({ path, value, name });
    } else if (!OTHER_VARIABLES.has(name) && !isServiceLink(name, value)) {
      const near = nearest(name, [...pathOf.keys()]);
      const hint =
        near === undefined
          ? 'unset it or correct its name (for example, timeouts.request_ms is KINDRED_TIMEOUTS_REQUEST_MS)'
          : `did you mean ${near}?`;
      problems.push(`${name}: no such setting; ${hint}`);
    }
  }
  if (problems.length > 0) throw new ConfigError(problems);
  return settings;
}

/**
 * Returns true for the variables that Kubernetes injects into every pod for each service in the namespace. A service named
 * `kindred` or `kindred-client` must not prevent a node from starting. No setting's variable matches these patterns.
 */
function isServiceLink(name: string, value: string): boolean {
  return (
    /^KINDRED_(SERVICE_(HOST|PORT)|PORT(_|$)|[A-Z0-9_]*_(SERVICE_HOST|SERVICE_PORT|PORT_\d+_))/.test(name) ||
    // Match only URL values. A value such as KINDRED_CLIENT_PORT=7400 is a user's mistake and should be reported.
    (name.endsWith('_PORT') && /^(tcp|udp|sctp):\/\//.test(value))
  );
}
