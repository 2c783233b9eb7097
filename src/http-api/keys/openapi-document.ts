import { OpenAPIHono, type RouteConfig } from '@hono/zod-openapi';
import { softwareVersion } from '../../config/software-version.ts';
import { revertEventSchema } from './history-routes.ts';
import type { Route } from './route.ts';
import { changeSchema } from './watch-keys.ts';

/** Builds the OpenAPI 3.1 document from the schemas that validate requests. */
export function openApiDocument(routes: readonly Route[]): object {
  const app = new OpenAPIHono();
  const registry = app.openAPIRegistry;
  registry.registerComponent('securitySchemes', 'accessToken', { type: 'http', scheme: 'bearer' });
  // OpenAPI 3.1 has no way to describe the events of a stream, so nothing else refers to these schemas.
  registry.register('KeyChange', changeSchema);
  registry.register('RevertProgress', revertEventSchema);
  for (const { config } of routes) {
    registry.registerPath(config);
    if (config.method === 'get') registry.registerPath(headOf(config));
  }
  return app.getOpenAPI31Document({
    openapi: '3.1.0',
    info: {
      title: 'Kindred',
      version: softwareVersion,
      description:
        'Reads, writes, lists, watches and reverts keys. Unknown and repeated query parameters are rejected.',
    },
    // The URL is relative to /v1/openapi.json, so it includes any path prefix that a proxy adds.
    servers: [{ url: '..' }],
    // A token is required only if the cluster enforces access control.
    security: [{}, { accessToken: [] }],
  });
}

function headOf(get: RouteConfig): RouteConfig {
  const responses = Object.entries(get.responses).map(([status, response]) => [
    status,
    { ...response, content: undefined },
  ]);
  return {
    ...get,
    method: 'head',
    operationId: `${get.operationId}Headers`,
    summary: `${get.summary}, without the body`,
    responses: Object.fromEntries(responses),
  };
}
