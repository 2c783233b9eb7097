import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import { HealthCheckResponse_ServingStatus, HealthDefinition } from '../../gen/grpc/health/v1/health.ts';
import { ClusterServiceDefinition } from '../../gen/kindred/v1/cluster.ts';
import { asFailure } from '../../toolkit/client/failure.ts';
import { addConnectionOptions } from '../../toolkit/client/request-options.ts';
import { CommandError } from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';

const pauseMs = 250;
const quietMs = 10_000;

export function addInitCommand(cluster: Command, context: CommandContext): void {
  const init = cluster
    .command('init')
    .description('found the cluster of the configured members, unless it already exists')
    .addHelpText(
      'after',
      '\nRun this command once against any member of a new cluster. It waits until the node listens and every member\n' +
        'has confirmed that it has no data, for as long as --timeout allows. It is safe to repeat.',
    );
  addConnectionOptions(init, '1m').action(clientAction(context, initCluster));
}

async function initCluster(run: CommandRun): Promise<void> {
  const { client } = run;
  const giveUpMs = performance.now() + client.timeoutMs;
  const hasTime = (): boolean => performance.now() + pauseMs < giveUpMs;
  let founded = false;
  run.explainInterrupt(
    'interrupted: the cluster may have been founded. It is safe to run the command again\n',
  );
  for (let noted = ''; ; await sleep(pauseMs)) {
    try {
      const { clusterId, ...response } = await client.query(ClusterServiceDefinition, 'initCluster', {});
      founded ||= response.founded;
      // A script's next command expects the new cluster to serve.
      if (founded && (response.founded || !(await isReady(run)))) {
        if (hasTime()) continue;
        throw new CommandError(`founded the cluster ${clusterId}, but the node is not ready yet`);
      }
      const text = founded ? `founded the cluster ${clusterId}` : `the cluster ${clusterId} already exists`;
      return run.print({ clusterId, founded }, `${text}\n`);
    } catch (error) {
      const { isTransient, isMistake, message } = asFailure(error);
      if (!isTransient || isMistake || !hasTime()) throw error;
      // Nodes that have just been started need a few seconds, which is not worth a note.
      if (message === noted || performance.now() < giveUpMs - client.timeoutMs + quietMs) continue;
      noted = message;
      run.note(`waiting: ${message}`);
    }
  }
}

async function isReady({ client }: CommandRun): Promise<boolean> {
  const { status } = await client.query(HealthDefinition, 'check', {
    service: ClusterServiceDefinition.fullName,
  });
  return status === HealthCheckResponse_ServingStatus.SERVING;
}
