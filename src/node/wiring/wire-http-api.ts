import { type Config, ownMember } from '../../config/config.ts';
import type { HttpApi } from '../../http-api/http-api.ts';
import type { Readiness } from '../../observe/http.ts';
import type { Foundation } from '../foundation.ts';

/** Loads the HTTP API on demand, so that a node that doesn't serve it never loads its libraries. */
export async function wireHttpApi(
  config: Config,
  { env, log, admission, security }: Pick<Foundation, 'env' | 'log' | 'admission' | 'security'>,
  readiness: () => Readiness,
): Promise<HttpApi> {
  const { HttpApi } = await import('../../http-api/http-api.ts');
  const hosts = [ownMember(config).host, config.listen.host];
  const ownNames = (): readonly string[] => [
    ...hosts,
    ...(security?.certificates.current.bearer.names.dns ?? []),
  ];
  return new HttpApi({ env, log, uploads: admission.uploads, readiness, ownNames }, config);
}
