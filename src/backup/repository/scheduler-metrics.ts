/** Serves a scheduler's `/metrics` and `/healthz`. */

import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import { UsageError } from '../../toolkit/output/terminal.ts';
import type { ScheduleStatus } from './scheduler.ts';

/** Throws UsageError if the address can't be bound. */
export async function serveMetrics(
  { host, port }: { readonly host: string; readonly port: number },
  status: ScheduleStatus,
  everyMs: number,
): Promise<Server> {
  const server = createServer((request, response) => {
    const [path] = (request.url ?? '').split('?');
    const text =
      path === '/metrics' ? metricsText(status, everyMs) : path === '/healthz' ? 'ok\n' : undefined;
    response.writeHead(text === undefined ? 404 : 200, { 'content-type': 'text/plain; version=0.0.4' });
    response.end(text ?? 'not found: use /metrics or /healthz\n');
  });
  await once(server.listen(port, host), 'listening').catch((cause: Error) => {
    throw new UsageError(`--metrics-port: ${cause.message}`, { cause });
  });
  return server;
}

function metricsText({ lastSuccessMs, failures, hasCheckFailed }: ScheduleStatus, everyMs: number): string {
  const metric = (name: string, type: string, help: string, value: number | undefined): string =>
    value === undefined ? '' : `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${name} ${value}\n`;
  return [
    metric(
      'kindred_backup_last_success_timestamp_seconds',
      'gauge',
      "When this cluster's newest successful and intact backup finished, or 0 if there is none.",
      lastSuccessMs === undefined ? undefined : lastSuccessMs / 1000,
    ),
    metric('kindred_backup_interval_seconds', 'gauge', 'The value of --every.', everyMs / 1000),
    metric(
      'kindred_backup_failures_total',
      'counter',
      'Attempts to list, back up, check or prune that failed.',
      failures,
    ),
    metric(
      'kindred_backup_check_failed',
      'gauge',
      '1 if the most recently closed chain is corrupt or cannot be read.',
      Number(hasCheckFailed),
    ),
  ].join('');
}
