import { type Command, InvalidArgumentError, Option } from 'commander';
import { ClusterServiceDefinition, type PlanChangeRequest } from '../../gen/kindred/v1/cluster.ts';
import { livenessOfMembers } from '../client/cluster-nodes.ts';
import { addConnectionOptions, type ConnectionFlags } from '../client/request-options.ts';
import { CLIENT_EXIT } from '../exit-code.ts';
import { tellMap, watchToEnd } from '../output/change-progress.ts';
import {
  clusterStatusJson,
  clusterStatusText,
  planJson,
  planText,
  recoveredText,
} from '../output/cluster-text.ts';
import { clusterCommand } from '../output/suggested-command.ts';
import { lineColumns, printData, UsageError } from '../output/terminal.ts';
import { askClusterStatus } from '../output/watch-change.ts';
import { type CommandContext, type CommandRun, clientAction } from '../run-command.ts';

type Pair = readonly [id: string, value: string];

interface PlanFlags extends ConnectionFlags {
  readonly add: readonly string[];
  readonly remove: readonly string[];
  readonly replace: readonly Pair[];
  readonly weight: readonly Pair[];
  readonly zone: readonly Pair[];
  readonly lost: readonly string[];
}

interface WatchFlags extends ConnectionFlags {
  readonly watch?: boolean;
}

interface RecoverFlags extends ConnectionFlags {
  readonly lost: readonly string[];
  readonly confirm: string;
}

export function addClusterCommand(program: Command, context: CommandContext): void {
  const cluster = program
    .command('cluster')
    .description('add, remove and replace nodes while the cluster runs')
    .addHelpText(
      'after',
      '\nTo add a node, start it with "kindred server --join". Then plan the change and apply the plan.',
    );
  addPlanCommand(cluster, context);
  addApplyCommand(cluster, context);
  addStatusCommand(cluster, context);
  addAbortCommand(cluster, context);
  addRecoverCommand(cluster, context);
  addExportCommand(cluster, context);
}

function addPlanCommand(cluster: Command, context: CommandContext): void {
  addConnectionOptions(
    cluster
      .command('plan')
      .description('preview a membership change without applying it')
      .addHelpText('after', '\nYou can combine and repeat the options that describe the change.')
      .addOption(listOption('--add <id>', 'add a node that was started with "kindred server --join"'))
      .addOption(listOption('--remove <id>', 'remove a member'))
      .addOption(pairOption('--replace <old=new>', 'replace a member with a node that is waiting to join'))
      .addOption(
        pairOption('--weight <id=weight>', "set a member's relative share of the keys, from 0.1 to 10"),
      )
      .addOption(pairOption('--zone <id=zone>', 'move a member to another zone'))
      .addOption(listOption('--lost <id>', 'declare a leaving member permanently lost, along with its data')),
  ).action(clientAction(context, planChange));
}

async function planChange(run: CommandRun<PlanFlags>): Promise<void> {
  const { plan } = await run.client.query(ClusterServiceDefinition, 'planChange', planRequest(run.flags));
  if (plan === undefined) throw new Error('assertion failed: the response has no plan');
  run.print({ plan: planJson(plan) }, planText(plan, lineColumns(run.terminal)));
  run.note(`To apply it: ${clusterCommand(run.flags, 'cluster', 'apply', plan.id, '--watch')}`);
}

function addApplyCommand(cluster: Command, context: CommandContext): void {
  addConnectionOptions(
    cluster
      .command('apply')
      .description('start a planned membership change, which continues in the background')
      .argument('<plan>', 'plan ID from "kindred cluster plan"')
      .option('-w, --watch', 'show progress until the change finishes; Ctrl-C does not stop the change'),
  ).action(clientAction(context, applyChange));
}

async function applyChange(run: CommandRun<WatchFlags>, planId: string): Promise<number> {
  run.whenUnknown = unknownAdvice(run);
  const { mapNumber } = await run.client.mutate(ClusterServiceDefinition, 'applyChange', { planId });
  if (run.flags.watch === true) return await watchToEnd(run, mapNumber);
  tellMap(run, mapNumber, 'started the change');
  return CLIENT_EXIT.ok;
}

function addStatusCommand(cluster: Command, context: CommandContext): void {
  addConnectionOptions(
    cluster
      .command('status')
      .description('show the members, the nodes waiting to join, and the progress of a change')
      .option('-w, --watch', 'show progress until the current change finishes'),
  ).action(clientAction(context, showStatus));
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

function addAbortCommand(cluster: Command, context: CommandContext): void {
  addConnectionOptions(
    cluster
      .command('abort')
      .description('abort the current membership change and keep the existing replicas')
      .addOption(listOption('--lost <id>', 'a joining node that is permanently lost; repeatable')),
  ).action(clientAction(context, abortChange));
}

async function abortChange(run: CommandRun<Omit<RecoverFlags, 'confirm'>>): Promise<void> {
  run.whenUnknown = unknownAdvice(run);
  const request = { lost: [...run.flags.lost] };
  const { mapNumber } = await run.client.mutate(ClusterServiceDefinition, 'abortChange', request);
  tellMap(run, mapNumber, 'aborting the change');
}

function addRecoverCommand(cluster: Command, context: CommandContext): void {
  addConnectionOptions(
    cluster
      .command('recover')
      .description('choose new voters after a majority of the voters is permanently lost')
      .addOption(listOption('--lost <id>', 'a member that is permanently lost; repeatable'))
      .option(
        '--confirm <cluster>',
        'name of the cluster, to confirm that you are giving up the data of the lost members',
        '',
      ),
  ).action(clientAction(context, recoverCluster));
}

async function recoverCluster(run: CommandRun<RecoverFlags>): Promise<void> {
  const { lost, confirm } = run.flags;
  run.whenUnknown = unknownAdvice(run);
  const recovered = await run.client.mutate(ClusterServiceDefinition, 'recoverCluster', {
    lost: [...lost],
    confirm,
  });
  run.print(recovered, recoveredText(recovered));
  const plan = clusterCommand(run.flags, 'cluster', 'plan', '--lost', lost.join());
  const replaced = lost.map((id) => ` --replace ${id}=NEW`).join('');
  if (lost.length > 0)
    run.note(`Next, start new nodes to replace the lost members, and run: ${plan}${replaced}`);
}

function addExportCommand(cluster: Command, context: CommandContext): void {
  addConnectionOptions(
    cluster
      .command('export')
      .description(
        'print the current members and buckets as a YAML configuration file, or as JSON with --json',
      ),
  ).action(clientAction(context, exportConfiguration));
}

async function exportConfiguration({ client, flags, terminal }: CommandRun): Promise<void> {
  const { configuration } = await client.query(ClusterServiceDefinition, 'exportConfiguration', {});
  // Loaded on demand, because it is slow to load.
  const { stringify } = await import('yaml');
  printData(terminal, flags.json === true ? `${configuration}\n` : stringify(JSON.parse(configuration)));
}

/** Creates a repeatable option that also accepts comma-separated IDs. */
function listOption(name: string, description: string): Option {
  return new Option(name, description)
    .argParser((text: string, before: readonly string[]) => [
      ...before,
      ...text.split(',').map((id) => id.trim()),
    ])
    .default([], 'none');
}

/** Creates a repeatable option that takes pairs such as `n1=2`. */
function pairOption(name: string, description: string): Option {
  return new Option(name, description)
    .argParser((text: string, before: readonly Pair[]) => {
      const [id, value, more] = text.split('=');
      if (!id || !value || more !== undefined) {
        throw new InvalidArgumentError(`It must have the form ${/<(.*)>/.exec(name)?.[1]}.`);
      }
      return [...before, [id, value] as const];
    })
    .default([], 'none');
}

function planRequest({ add, remove, replace, weight, zone, lost }: PlanFlags): PlanChangeRequest {
  if (add.length + remove.length + replace.length + weight.length + zone.length + lost.length === 0) {
    throw new UsageError('specify a change: --add, --remove, --replace, --weight, --zone or --lost');
  }
  return {
    add: [...add],
    remove: [...remove],
    replace: replace.map(([oldId, newId]) => ({ oldId, newId })),
    weights: Object.fromEntries(weight.map(([id, text]) => [id, weightOf(id, text)])),
    zones: Object.fromEntries(zone),
    lost: [...lost],
  };
}

function weightOf(id: string, text: string): number {
  const weight = Number(text);
  if (!Number.isFinite(weight))
    throw new UsageError(`--weight ${id}=${text}: the weight must be a number from 0.1 to 10`);
  return weight;
}

function unknownAdvice({ flags }: CommandRun): string {
  return `check whether the change has started: ${clusterCommand(flags, 'cluster', 'status')}`;
}
