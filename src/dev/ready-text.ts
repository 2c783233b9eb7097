/** The text that `kindred dev` prints when its nodes are ready. */

import { join } from 'node:path';
import type { NodePorts } from '../supervisor/port-plan.ts';
import type { Colors } from '../toolkit/output/colors.ts';
import { plainTable } from '../toolkit/output/table.ts';
import { CLIENT_HELP, COMMAND_HELP, EXPERIMENT_HELP, regionHelp } from './dev-prompt.ts';
import { HOST } from './node-flags.ts';
import type { SessionContext } from './session-context.ts';

interface ReadyCluster extends SessionContext {
  readonly ports: readonly NodePorts[];
  readonly consoleUrl: string | undefined;
  readonly takesCommands: boolean;
}

export function readyText(cluster: ReadyCluster, colors: Colors): string {
  const { flags, config, ports, regions, folder, certificates, consoleUrl } = cluster;
  const hasRegions = regions.names.length > 0;
  const first = `${HOST}:${ports[0]?.client}`;
  const elsewhere = certificates !== undefined || ports[0]?.client === 7400 ? '' : ` -e ${first}`;
  const firstHttp = `${HOST}:${ports[0]?.http}`;
  const curlTarget =
    certificates === undefined ? firstHttp : `${certificates.toolFlags('--')} https://${firstHttp}`;
  const table = plainTable(
    ['node', ...(hasRegions ? ['region'] : []), 'clients (gRPC)', 'peers', 'HTTP', 'data'],
    ports.map(({ id, client, peer, http }) => [
      id,
      ...(hasRegions ? [regions.of(id) ?? '-'] : []),
      `${HOST}:${client}`,
      `${HOST}:${peer}`,
      `${certificates === undefined ? 'http' : 'https'}://${HOST}:${http}/metrics`,
      flags.engine === 'memory' ? 'in memory' : join(folder.path, id),
    ]),
  );
  // "greeting" and "hello" in base64, which is how grpcurl's JSON represents bytes.
  const request = '{"key":{"key":"Z3JlZXRpbmc="},"value":{"data":"aGVsbG8="}}';
  return [
    '',
    colors.bold(
      `Kindred is ready: ${ports.length} ${ports.length === 1 ? 'node' : 'nodes'}${certificates === undefined ? '' : ', with TLS'}.`,
    ),
    table.trimEnd(),
    '',
    ...regionLines(cluster),
    ...(consoleUrl === undefined ? [] : [colors.bold(`Open the console: ${colors.cyan(consoleUrl)}`), '']),
    ...(certificates === undefined
      ? []
      : ['This data directory keeps using TLS until you start the cluster with --no-secure.', '']),
    'Try these in another terminal:',
    ...(certificates === undefined
      ? []
      : [`  ${certificates.exportLine(ports.map(({ client }) => `${HOST}:${client}`))}`]),
    `  npx kindred put greeting hello${elsewhere} && npx kindred get greeting${elsewhere}`,
    `  grpcurl ${certificates?.toolFlags('-') ?? '-plaintext'} -d '${request}' ${first} kindred.v1.KeyValueService/Put`,
    `  npx kindred status${elsewhere}`,
    ...(config.http.api ? [`  curl -X PUT -d hello ${curlTarget}/v1/buckets/default/keys/greeting`] : []),
    ...(cluster.takesCommands
      ? [
          '',
          `Here: ${COMMAND_HELP}`,
          `      ${EXPERIMENT_HELP}`,
          ...regionHelp(regions.names).map((line) => `      ${line}`),
          `      ${CLIENT_HELP}`,
        ]
      : []),
    '',
  ].join('\n');
}

function regionLines({ ports, regions }: ReadyCluster): string[] {
  if (regions.names.length < 2) return [];
  const width = Math.max(...regions.names.map(({ length }) => length));
  const lines = [...Map.groupBy(ports, ({ id }) => regions.of(id) ?? '-')].map(
    ([region, nodes]) =>
      `  ${region.padEnd(width)}  ${nodes.map(({ client }) => `${HOST}:${client}`).join()}`,
  );
  return [
    `A round trip between regions takes ${regions.delayMs}ms. Give each client the endpoints of one region:`,
    ...lines,
    '',
  ];
}
