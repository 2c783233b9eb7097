/** `kindred cluster plan`. */

import { type Command, InvalidArgumentError, Option } from 'commander';
import { parseRegionCopies } from '../../core/layout/regions.ts';
import { ClusterServiceDefinition, type PlanChangeRequest } from '../../gen/kindred/v1/cluster.ts';
import { ConsistencyLevel } from '../../gen/kindred/v1/types.ts';
import { addConnectionOptions, type ConnectionFlags, levelOf } from '../../toolkit/client/request-options.ts';
import { planJson, planText } from '../../toolkit/output/cluster-text.ts';
import { lostLagNotes } from '../../toolkit/output/region-loss-text.ts';
import { clusterCommand } from '../../toolkit/output/suggested-command.ts';
import { lineColumns, UsageError } from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';

type Pair = readonly [id: string, value: string];

interface PlanFlags extends ConnectionFlags {
  readonly add: readonly string[];
  readonly remove: readonly string[];
  readonly replace: readonly Pair[];
  readonly weight: readonly Pair[];
  readonly zone: readonly Pair[];
  readonly lost: readonly string[];
  readonly nameRegion?: string;
  readonly copies: PlanChangeRequest['copies'];
  readonly level?: string;
  readonly removeRegion: readonly string[];
  readonly confirm?: string;
}

const levels = ['quorum', 'local-quorum', 'each-quorum'];

/**
 * The placeholder for a `--lost` option without a value. It can't be mistaken for a node ID, because IDs
 * never contain an asterisk.
 */
const removedRegions = '*';

export function addPlanCommand(cluster: Command, context: CommandContext): void {
  addConnectionOptions(
    cluster
      .command('plan')
      .description('preview a membership change without applying it')
      .addHelpText(
        'after',
        '\nYou can combine and repeat the options that describe the change. The ID of a machine stands for all its shards.',
      )
      .addOption(listOption('--add <id>', 'add a node that was started with "kindred server --join"'))
      .addOption(listOption('--remove <id>', 'remove a member'))
      .addOption(pairOption('--replace <old=new>', 'replace a member with a node that is waiting to join'))
      .addOption(
        pairOption('--weight <id=weight>', "set a member's relative share of the keys, from 0.1 to 10"),
      )
      .addOption(pairOption('--zone <id=zone>', 'move a member to another zone'))
      .addOption(
        listOption(
          '--lost [id]',
          'declare a leaving member permanently lost, along with its data; without an ID, all members of --remove-region',
        ).preset(removedRegions),
      )
      .option('--name-region <region>', 'put a cluster that has no regions into its first region')
      .addOption(
        new Option(
          '--copies <bucket:region=count>',
          'set the replicas of a bucket, such as carts:eu=3,us=3; the bucket * stands for all others',
        )
          .argParser(collectCopies)
          .default({}, 'none'),
      )
      .addOption(
        new Option('--level <level>', 'default level of the buckets that gain their second region').choices(
          levels,
        ),
      )
      .addOption(listOption('--remove-region <region>', 'remove a region with its members and copies'))
      .option('--confirm <cluster>', 'name of the cluster, to confirm that you are giving up a lost region'),
  ).action(clientAction(context, planChange));
}

async function planChange(run: CommandRun<PlanFlags>): Promise<void> {
  const request = planRequest(run.flags);
  const lags = request.regionsLost ? await lostLagNotes(run.client, request.removeRegions) : [];
  // Without `--confirm`, the node will reject the plan. Print the replication lag first, because the operator
  // needs it to decide whether to confirm.
  if (request.confirm === '') for (const lag of lags) run.note(lag);
  const { plan } = await run.client.query(ClusterServiceDefinition, 'planChange', request);
  if (plan === undefined) throw new Error('assertion failed: the response has no plan');
  plan.notes.push(...lags);
  run.print({ plan: planJson(plan) }, planText(plan, lineColumns(run.terminal)));
  run.note(`To apply it: ${clusterCommand(run.flags, 'cluster', 'apply', plan.id, '--watch')}`);
}

/** Creates a repeatable option that also accepts comma-separated IDs. */
export function listOption(name: string, description: string): Option {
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

function collectCopies(text: string, before: PlanFlags['copies']): PlanFlags['copies'] {
  const [, bucket, counts = ''] = /^([^:]+):(.*)$/.exec(text) ?? [];
  const regions = parseRegionCopies(counts);
  if (bucket === undefined || regions === undefined)
    throw new InvalidArgumentError(
      'It must name a bucket and list each region once, such as carts:eu=3,us=3.',
    );
  if (Object.hasOwn(before, bucket))
    throw new InvalidArgumentError(
      `Bucket ${bucket} is listed twice. List all of its regions in one option.`,
    );
  return { ...before, [bucket]: { regions } };
}

function planRequest(flags: PlanFlags): PlanChangeRequest {
  const { add, remove, replace, weight, zone, lost, nameRegion = '', copies, level, removeRegion } = flags;
  const parts = [add, remove, replace, weight, zone, lost, nameRegion, Object.keys(copies), removeRegion];
  if (parts.every(({ length }) => length === 0)) {
    throw new UsageError(
      'specify a change: --add, --remove, --replace, --weight, --zone, --lost, --name-region, --copies or --remove-region',
    );
  }
  const regionsLost = lost.includes(removedRegions);
  if (regionsLost && removeRegion.length === 0)
    throw new UsageError('--lost needs the ID of a member, unless you use it with --remove-region');
  return {
    add: [...add],
    remove: [...remove],
    replace: replace.map(([oldId, newId]) => ({ oldId, newId })),
    weights: Object.fromEntries(weight.map(([id, text]) => [id, weightOf(id, text)])),
    zones: Object.fromEntries(zone),
    lost: lost.filter((id) => id !== removedRegions),
    nameRegion,
    copies,
    level:
      level === undefined
        ? ConsistencyLevel.CONSISTENCY_LEVEL_UNSPECIFIED
        : levelOf(level, levels, '--level'),
    removeRegions: [...removeRegion],
    regionsLost,
    confirm: flags.confirm ?? '',
  };
}

function weightOf(id: string, text: string): number {
  const weight = Number(text);
  if (!Number.isFinite(weight))
    throw new UsageError(`--weight ${id}=${text}: the weight must be a number from 0.1 to 10`);
  return weight;
}
