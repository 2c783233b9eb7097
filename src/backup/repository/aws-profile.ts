/** Reads the settings of an AWS profile that the SDK's client ignores or doesn't reveal. The client reads the credentials itself. */

import { homedir } from 'node:os';
import { loadSharedConfigFiles } from '@smithy/core/config';
import { expandHome } from '../../toolkit/home-path.ts';
import { type Terminal, UsageError } from '../../toolkit/output/terminal.ts';

/** A nested setting has a name such as `s3.endpoint_url`. */
export type AwsProfile = Readonly<Record<string, string | undefined>>;

/** Returns the selected profile, merged with its `services` section. The SDK skips a file that it can't read. */
export async function readAwsProfile(environment: Terminal['environment']): Promise<AwsProfile> {
  const name = environment['AWS_PROFILE'] || 'default';
  const home = (): string => environment['HOME'] || homedir();
  const { configFile, credentialsFile } = await loadSharedConfigFiles({
    configFilepath: expandHome(environment['AWS_CONFIG_FILE'] || '~/.aws/config', home),
    filepath: expandHome(environment['AWS_SHARED_CREDENTIALS_FILE'] || '~/.aws/credentials', home),
    ignoreCache: true,
  });
  // The SDK skips the sections of the configuration file whose names have other characters.
  const isRead = name in configFile || (name in credentialsFile && /^[\w@+.%:/-]+$/.test(name));
  if (name !== 'default' && !isRead && configuredEndpoint(environment, {}).variable === undefined)
    throw new UsageError(
      `cannot read the profile ${JSON.stringify(name)} in AWS_PROFILE, which may name the S3 server. Check that the profile exists, ` +
        'and that its name has only ASCII letters, digits, hyphens and underscores',
    );
  const profile = { ...credentialsFile[name], ...configFile[name] };
  return { ...profile, ...configFile[`services.${profile['services']}`] };
}

/** Returns the URL of a server other than Amazon S3, if any, and the variable that holds it, unless the profile does. */
export function configuredEndpoint(
  environment: Terminal['environment'],
  profile: AwsProfile,
): { readonly endpoint?: string | undefined; readonly variable?: string } {
  const ignore =
    environment['AWS_IGNORE_CONFIGURED_ENDPOINT_URLS'] || profile['ignore_configured_endpoint_urls'];
  if (ignore?.toLowerCase() === 'true') return {};
  const variable = ['AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL'].find((name) => environment[name]);
  return variable === undefined
    ? { endpoint: profile['s3.endpoint_url'] ?? profile['endpoint_url'] }
    : { endpoint: environment[variable], variable };
}
