/**
 * The web server of `kindred dev`. It loads its routes on the first request, so that it doesn't slow down the
 * cluster's startup.
 */

import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { ConnectionSlots } from '../../env/connection-slots.ts';
import { descriptorLimit } from '../../env/descriptor-limit.ts';
import { systemEnv } from '../../env/system-env.ts';
import { toOriginForm } from '../../observe/http.ts';
import { consolePortOf } from '../../supervisor/port-plan.ts';
import { HOST } from '../node-flags.ts';
import { BrowserSessions } from './browser-sessions.ts';
import type { RouteParts, Routes } from './console-routes.ts';

export interface ConsoleServer {
  readonly url: string;
  close(): void;
}

/** A proxied request uses two descriptors, so the console uses at most half of the process's limit. */
const connectionsMax = (): number => Math.min(256, descriptorLimit() / 4);

export async function startConsoleServer(parts: RouteParts): Promise<ConsoleServer> {
  const { flags, say } = parts;
  const server = createServer({ maxHeaderSize: 32 * 1024, headersTimeout: 10_000, requestTimeout: 60_000 });
  const slots = new ConnectionSlots({ timers: systemEnv().timers, connectionsMax });
  server.on('connection', (socket) => slots.admit(socket));
  const port = await listen(server, consolePortOf(flags.portBase));
  const origin = `http://${HOST}:${port}`;
  const sessions =
    parts.certificates &&
    new BrowserSessions((next) =>
      say(`a browser has signed in to the console. To sign in another, open: ${origin}${next}`),
    );
  let routes: Promise<Routes> | undefined;
  server.on('request', (request: IncomingMessage, response: ServerResponse) => {
    toOriginForm(request);
    routes ??= import('./console-routes.ts').then(({ consoleRoutes }) => consoleRoutes(parts, sessions));
    routes
      .then((serve) => serve(request, response))
      .catch((error: Error) => {
        // Reading a request fails if the caller disconnects, which is not worth reporting.
        if (!request.socket.destroyed) say(`the console could not serve a request: ${error.message}`);
        response.destroy();
      });
  });
  server.on('error', (error) => say(`the console could not accept a connection: ${error.message}`));
  return { url: origin + (sessions?.signInPath ?? ''), close: () => server.close().closeAllConnections() };
}

/** Listens on `preferred`, or on any free port if that one is unavailable. Returns the port. */
async function listen(server: Server, preferred: number): Promise<number> {
  try {
    await once(server.listen(preferred, HOST), 'listening');
  } catch (error) {
    const { code = '' } = error as NodeJS.ErrnoException;
    if (!['EADDRINUSE', 'EACCES', 'ERR_SOCKET_BAD_PORT'].includes(code)) throw error;
    await once(server.listen(0, HOST), 'listening');
  }
  return (server.address() as AddressInfo).port;
}
