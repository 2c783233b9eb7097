import type { Command } from 'commander';
import { machinesNamed } from '../../core/layout/machines.ts';
import { ChangeStep, ClusterServiceDefinition } from '../../gen/kindred/v1/cluster.ts';
import { livenessOfMembers } from '../../toolkit/client/cluster-nodes.ts';
import { asFailure, CallFailure } from '../../toolkit/client/failure.ts';
import { addConnectionOptions, type ConnectionFlags } from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { tellMap, watchToEnd } from '../../toolkit/output/change-progress.ts';
import { clusterStatusJson, clusterStatusText, recoveredText } from '../../toolkit/output/cluster-text.ts';
import { clusterCommand } from '../../toolkit/output/suggested-command.ts';
import { lineColumns, printData } from '../../toolkit/output/terminal.ts';
import { askClusterStatus } from '../../toolkit/output/watch-change.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';
import { addInitCommand } from './cluster-init.ts';
import { addPlanCommand, listOption } from './cluster-plan.ts';

interface WatchFlags extends ConnectionFlags {
  readonly watch?: boolean;
}

interface RecoverFlags extends ConnectionFlags {
  readonly lost: readonly string[];
  readonly lostRegion: readonly string[];
  readonly confirm: string;
}

export function addClusterCommand(program: Command, context: CommandContext): void {
  const cluster = program
    .command('cluster')
    .description('found a cluster, and add, remove and replace its nodes and regions')
    .addHelpText(
      'after',
      '\nTo add a node, start it with "kindred server --join". Then plan the change and apply the plan.',
    );
  addInitCommand(cluster, context);
  addPlanCommand(cluster, context);

  addConnectionOptions(
    cluster
      .command('apply')
      .description('start a planned membership change, which continues in the background')
      .argument('<plan>', 'plan ID from "kindred cluster plan"')
      .option('-w, --watch', 'show progress until the change finishes; Ctrl-C does not stop the change'),
  ).action(clientAction(context, applyChange));

  addConnectionOptions(
    cluster
      .command('status')
      .description('show the members, the nodes waiting to join, and the progress of a change')
      .option('-w, --watch', 'show progress until the current change finishes'),
  ).action(clientAction(context, showStatus));

  addConnectionOptions(
    cluster
      .command('abort')
      .description('abort the current membership change and keep the existing replicas')
      .addOption(listOption('--lost <id>', 'a joining node that is permanently lost; repeatable')),
  ).action(clientAction(context, abortChange));

  addConnectionOptions(
    cluster
      .command('recover')
      .description('choose new voters after a majority of the voters is permanently lost')
      .addOption(listOption('--lost <id>', 'a member that is permanently lost; repeatable'))
      .addOption(listOption('--lost-region <region>', 'a region whose members are all permanently lost'))
      .option(
        '--confirm <cluster>',
        'name of the cluster, to confirm that you are giving up the data of the lost members',
        '',
      ),
  ).action(clientAction(context, recoverCluster));

  addConnectionOptions(
    cluster
      .command('export')
      .description(
        'print the current members and buckets as a YAML configuration file, or as JSON with --json',
      ),
  ).action(clientAction(context, exportConfiguration));
}

async function applyChange(run: CommandRun<WatchFlags>, planId: string): Promise<number> {
  run.whenUnknown = unknownAdvice(run);
  const { mapNumber, isComplete } = await run.client.mutate(ClusterServiceDefinition, 'applyChange', {
    planId,
  });
  if (isComplete) {
    run.print({ mapNumber }, `map version ${mapNumber}: the change is done\n`);
    return CLIENT_EXIT.ok;
  }
  if (run.flags.watch === true) return await watchToEnd(run, mapNumber);
  tellMap(run, mapNumber, 'started the change');
  return CLIENT_EXIT.ok;
}

async function showStatus(run: CommandRun<WatchFlags>): Promise<number> {
  const { client, flags, terminal } = run;
  if (flags.watch === true) return await watchToEnd(run, 0);
  const [status, liveness] = await Promise.all([askClusterStatus(client), livenessOfMembers(client)]);
  run.print(
    clusterStatusJson(status, liveness),
    clusterStatusText(status, liveness, flags, lineColumns(terminal)),
  );
  return CLIENT_EXIT.ok;
}

async function abortChange(run: CommandRun<Omit<RecoverFlags, 'confirm' | 'lostRegion'>>): Promise<void> {
  const lost = [...run.flags.lost];
  // In the cleanup phase, the cluster accepts the request only to stop waiting for the lost nodes.
  const isTooLate =
    lost.length > 0 && (await askClusterStatus(run.client)).change?.step === ChangeStep.CHANGE_STEP_TIDY;
  run.whenUnknown = unknownAdvice(run);
  const { mapNumber } = await run.client.mutate(ClusterServiceDefinition, 'abortChange', { lost });
  const tooLate = `the cleanup phase can't be aborted, and will finish without ${lost.join(', ')}. Afterward, replace any lost node that is still a member`;
  tellMap(run, mapNumber, isTooLate ? tooLate : 'aborting the change');
}

async function recoverCluster(run: CommandRun<RecoverFlags>): Promise<void> {
  const { lost, lostRegion, confirm } = run.flags;
  run.whenUnknown = unknownAdvice(run);
  const recovered = await run.client.mutate(ClusterServiceDefinition, 'recoverCluster', {
    lost: [...lost],
    lostRegions: [...lostRegion],
    confirm,
  });
  run.print(recovered, recoveredText(recovered));
  if (lostRegion.length > 0) {
    const removal = ['--remove-region', lostRegion.join(), '--lost', '--confirm', confirm];
    run.note(`Next, remove the lost region: ${clusterCommand(run.flags, 'cluster', 'plan', ...removal)}`);
  }
  if (lost.length === 0) return;
  const plan = clusterCommand(run.flags, 'cluster', 'plan', '--lost', lost.join());
  // The recovery has succeeded, so a failure to name the machines must not fail the command.
  const status = await askClusterStatus(run.client).catch(asFailure);
  const machines = machinesNamed(status instanceof CallFailure ? [] : status.members, lost);
  const replaced = machines.map((id) => ` --replace ${id}=NEW`).join('');
  run.note(`Next, start new nodes to replace the lost members, and run: ${plan}${replaced}`);
}

async function exportConfiguration({ client, flags, terminal }: CommandRun): Promise<void> {
  const { configuration } = await client.query(ClusterServiceDefinition, 'exportConfiguration', {});
  // Loaded on demand, because it is slow to load.
  const { stringify } = await import('yaml');
  printData(terminal, flags.json === true ? `${configuration}\n` : stringify(JSON.parse(configuration)));
}

function unknownAdvice({ flags }: CommandRun): string {
  return `check whether the change has started: ${clusterCommand(flags, 'cluster', 'status')}`;
}
