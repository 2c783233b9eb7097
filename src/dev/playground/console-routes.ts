/** Serves the console and the Playground's control API, and proxies the cluster's API. */

import type { IncomingMessage, ServerResponse } from 'node:http';
import { slotOf } from '../../env/connection-slots.ts';
import { BrowserGuard } from '../../http-api/browser-guard.ts';
import { ConsoleFiles, isConsoleUrl } from '../../http-api/console-files.ts';
import { Rejection, sendProblem } from '../../http-api/problem.ts';
import { portsOf } from '../../supervisor/port-plan.ts';
import { connectionSettings } from '../../toolkit/client/connection-settings.ts';
import { HOST } from '../node-flags.ts';
import type { SessionContext } from '../session-context.ts';
import { AdminCheck } from './admin-check.ts';
import { proxyRequest } from './api-proxy.ts';
import type { BrowserSessions } from './browser-sessions.ts';
import { serveControl } from './control-api.ts';
import type { Playground } from './playground.ts';
import { sendFailure } from './proxy-failure.ts';

export interface RouteParts extends SessionContext {
  readonly playground: Playground;
}

export type Routes = (request: IncomingMessage, response: ServerResponse) => Promise<void>;

const playgroundTag = (content: string): string => `<meta name="kindred-playground" content="${content}">`;

/** `sessions` is undefined unless the cluster uses TLS. */
export async function consoleRoutes(
  parts: RouteParts,
  sessions: BrowserSessions | undefined,
): Promise<Routes> {
  const { cuts, playground, certificates, config } = parts;
  const { portBase } = parts.flags;
  const tls =
    certificates && (await connectionSettings({ endpoint: [] }, certificates.clientEnvironment)).tls;
  const endpoints = (): string[] =>
    cuts.servingSides.flat().map((id) => `${HOST}:${portsOf(id, portBase).client}`);
  const admins = new AdminCheck(endpoints, tls);
  const files = new ConsoleFiles();
  files.editIndex((html) => html.replace(playgroundTag('off'), playgroundTag('on')));
  // This port can kill processes, so it ignores `http.allowed_origins`. Other origins can use the nodes' own ports.
  const guard = new BrowserGuard({ hosts: () => config.http.allowedHosts, origins: [] });
  return async (request, response) => {
    response.setHeader('x-content-type-options', 'nosniff');
    const [path = ''] = (request.url ?? '').split('?', 1);
    const isPage = isConsoleUrl(path) || path.startsWith('/sign-in/');
    const rejection = guard.checkHost(request);
    if (rejection !== undefined) return sendProblem(response, rejection);
    if (!isPage && guard.checkOrigin(request, response) !== undefined) {
      const problem = `this port serves only the console. To call the API from another origin, use a node's HTTP port, such as ${portsOf('n1', portBase).http}, and add the origin to http.allowed_origins`;
      return sendProblem(response, new Rejection(403, problem, 'Origin'));
    }
    if (sessions?.signIn(request, response) === true) return;
    // The console's files are public, because a browser can't add the session header when it loads a page.
    if (!isConsoleUrl(path) && sessions?.isSignedIn(request) === false) {
      const problem =
        'this cluster uses TLS. To sign in, open the latest console link that kindred dev has printed. Each link works only once';
      return sendFailure(response, new Rejection(403, problem));
    }
    if (isPage) return files.serve(request, response);
    slotOf(request.socket)?.authenticate();
    // A page from an earlier run keeps polling while the cluster starts.
    await parts.ready;
    if (path.startsWith('/playground/')) return await serveControl({ playground, admins }, path, response);
    if (/^\/(kindred\.v1\.|v1\/)/.test(path))
      return await proxyRequest({ ...parts, portBase, tls }, request, response);
    sendProblem(
      response,
      new Rejection(404, 'not found; the console is at /console/, and the API is under /v1/'),
    );
  };
}
