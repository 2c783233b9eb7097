/** Reads the settings of an AWS profile that the SDK ignores or doesn't reveal. The SDK reads the credentials itself. */

import { readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { expandHome } from '../../toolkit/home-path.ts';
import type { Terminal } from '../../toolkit/output/terminal.ts';

/** A nested setting has a name such as `s3.endpoint_url`. */
export type AwsProfile = ReadonlyMap<string, string>;

/** Returns the selected profile, merged with its `services` section. */
export function readAwsProfile(environment: Terminal['environment']): AwsProfile {
  const name = environment['AWS_PROFILE'] || 'default';
  const home = (): string => environment['HOME'] || homedir();
  const config = linesOf(environment['AWS_CONFIG_FILE'] || '~/.aws/config', home);
  const credentials = linesOf(environment['AWS_SHARED_CREDENTIALS_FILE'] || '~/.aws/credentials', home);
  const profile = new Map([
    ...settingsIn(credentials, name),
    ...(name === 'default' ? settingsIn(config, name) : []),
    ...settingsIn(config, `profile ${name}`),
  ]);
  return new Map([...profile, ...settingsIn(config, `services ${profile.get('services')}`)]);
}

function linesOf(path: string, home: () => string): string[] {
  try {
    return readFileSync(expandHome(path, home), 'utf8').split(/\r?\n/);
  } catch {
    // The SDK also skips a file that it can't read. A service account often has no accessible home directory.
    return [];
  }
}

function* settingsIn(lines: readonly string[], section: string): Generator<[string, string]> {
  let isInside = false;
  let parent = '';
  for (const line of lines) {
    const text = line.replace(/(^|\s)[#;].*/, '').trim();
    if (text.startsWith('[')) {
      isInside = text.slice(1, -1).replace(/["']/g, '').trim().replace(/\s+/g, ' ') === section;
      parent = '';
    }
    const [, name, value] = /^(\w+)\s*=\s*(.*)$/.exec(text) ?? [];
    if (!isInside || name === undefined) continue;
    if (!/^\s/.test(line)) parent = '';
    if (value) yield [parent + name, value];
    else parent = `${name}.`;
  }
}
