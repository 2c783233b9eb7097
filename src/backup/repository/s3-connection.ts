/** Chooses the S3 server, the proxy and the trusted certificate authorities from the settings that the AWS CLI uses. */

import { Agent as HttpAgent } from 'node:http';
import { Agent as HttpsAgent } from 'node:https';
import { createSecureContext, getCACertificates, type SecureContext } from 'node:tls';
import type { S3ClientConfig } from '@aws-sdk/client-s3';
import { readTextFile } from '../../config/text-file.ts';
import { certificatesIn, normalizePem } from '../../tls/pem.ts';
import { expandHome } from '../../toolkit/home-path.ts';
import { type Terminal, UsageError } from '../../toolkit/output/terminal.ts';
import { type AwsProfile, configuredEndpoint } from './aws-profile.ts';
import { proxySettings } from './s3-proxy.ts';

export interface S3Connection {
  readonly config: S3ClientConfig;
  /** The server's name in messages. */
  readonly server: string;
  /** The settings that select the server. */
  readonly source: string;
  /** The URL of the proxy, without its credentials, if requests go through one. */
  readonly proxy: string | undefined;
}

const silenceMsMax = 60_000;

/** Throws UsageError. */
export function s3Connection(
  environment: Terminal['environment'],
  profile: AwsProfile,
  bucket: string,
  note: (text: string) => void,
): S3Connection {
  const { variable, endpoint } = configuredEndpoint(environment, profile);
  const isFromProfile = variable === undefined && endpoint !== undefined;
  const setting = isFromProfile ? "the AWS profile's endpoint_url" : (variable ?? 'AWS_ENDPOINT_URL');
  if (endpoint !== undefined && !(/^https?:\/\//.test(endpoint) && URL.canParse(endpoint)))
    throw new UsageError(`${setting} must be a URL such as https://s3.example.com`);
  // If a variable selects the server, the profile's region may be meant for another one.
  const profileRegion = variable === undefined ? profile['region'] : undefined;
  const region =
    environment['AWS_REGION'] || environment['AWS_DEFAULT_REGION'] || profileRegion || 'us-east-1';
  // Other servers rarely have a DNS name for each bucket.
  const forcePathStyle = !(isFromProfile && profile['s3.addressing_style'] === 'virtual');
  const url = new URL(endpoint ?? 'https://s3.amazonaws.com');
  if (endpoint === undefined) url.hostname = `${bucket}.s3.${region}.amazonaws.com`;
  const { proxyEnv, proxy } = proxySettings(environment, url);
  const secureContext = trustedAuthorities(environment, profile, note);
  const options = { keepAlive: true, timeout: silenceMsMax, proxyEnv };
  // Pass agents instead of their options, because the SDK ignores the options for large uploads.
  const agents = (proxyEnv ?? secureContext) && {
    httpAgent: new HttpAgent(options),
    httpsAgent: new HttpsAgent({ ...options, secureContext }),
  };
  return {
    config: {
      region,
      ...(endpoint !== undefined && { endpoint, forcePathStyle }),
      requestHandler: { connectionTimeout: 10_000, socketTimeout: silenceMsMax, ...agents },
    },
    server: endpoint ?? 'Amazon S3',
    source: `${setting} and AWS_REGION`,
    proxy,
  };
}

/** The bundle adds to the default authorities, so that `NODE_EXTRA_CA_CERTS` and Amazon's own services still work. */
function trustedAuthorities(
  environment: Terminal['environment'],
  profile: AwsProfile,
  note: (text: string) => void,
): SecureContext | undefined {
  const path = expandHome(environment['AWS_CA_BUNDLE'] || profile['ca_bundle'] || '');
  if (path === '') return undefined;
  try {
    const bundle = certificatesIn(normalizePem(readTextFile(path)), path);
    return createSecureContext({ ca: [...getCACertificates(), ...bundle.map(String)] });
  } catch (cause) {
    const setting = environment['AWS_CA_BUNDLE'] ? 'AWS_CA_BUNDLE' : "the AWS profile's ca_bundle";
    // Fewer authorities can only reject a server, and this server may not need the bundle.
    note(`${setting} is ignored: ${(cause as Error).message}`);
    return undefined;
  }
}
