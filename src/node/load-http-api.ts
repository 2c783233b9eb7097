import { type Config, ownMember } from '../config/config.ts';
import type { InProcessTransport } from '../grpc-server/transports/in-process.ts';
import type { HttpApplication, Readiness } from '../observe/http.ts';
import type { Foundation } from './foundation.ts';

/** The methods of `HttpApi` that a node calls as it starts and stops. */
export interface NodeHttpApi extends HttpApplication {
  open(transport: InProcessTransport): void;
  startDraining(): void;
  flush(): Promise<void>;
}

type Parts = Pick<Foundation, 'env' | 'log' | 'admission' | 'security'> & Partial<Pick<Foundation, 'tracer'>>;

/** Loads the HTTP API on demand, so that a node that doesn't serve it never loads its libraries. */
export async function loadHttpApi(
  config: Config,
  { env, log, admission, security, tracer }: Parts,
  readiness: () => Readiness,
  connectionsMax: () => number = () => config.http.connectionsMax,
): Promise<NodeHttpApi> {
  const { HttpApi } = await import('../http-api/http-api.ts');
  const hosts = [ownMember(config).host, config.listen.host];
  const ownNames = (): readonly string[] => [
    ...hosts,
    ...(security?.certificates.current.bearer.names.dns ?? []),
  ];
  const dependencies = { env, log, tracer, uploads: admission.uploads, readiness, ownNames, connectionsMax };
  return new HttpApi(dependencies, config);
}
