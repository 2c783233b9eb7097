import { type Config, ownMember } from '../../config/config.ts';
import type { InProcessTransport } from '../../grpc-server/transports/in-process.ts';
import type { HttpApplication, Readiness } from '../../observe/http.ts';
import type { Foundation } from '../foundation.ts';

/** The methods of `HttpApi` that a node calls as it starts and stops. */
export interface NodeHttpApi extends HttpApplication {
  open(transport: InProcessTransport): void;
  startDraining(): void;
  flush(): Promise<void>;
}

/** Loads the HTTP API on demand, so that a node that doesn't serve it never loads its libraries. */
export async function wireHttpApi(
  config: Config,
  { env, log, admission, security }: Pick<Foundation, 'env' | 'log' | 'admission' | 'security'>,
  readiness: () => Readiness,
  connectionsMax: () => number = () => config.http.connectionsMax,
): Promise<NodeHttpApi> {
  const { HttpApi } = await import('../../http-api/http-api.ts');
  const hosts = [ownMember(config).host, config.listen.host];
  const ownNames = (): readonly string[] => [
    ...hosts,
    ...(security?.certificates.current.bearer.names.dns ?? []),
  ];
  return new HttpApi({ env, log, uploads: admission.uploads, readiness, ownNames, connectionsMax }, config);
}
