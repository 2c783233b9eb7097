import { type Command, InvalidArgumentError, Option } from 'commander';
import { parseRegionCopies, regionCopiesText, replicationOf } from '../../core/layout/regions.ts';
import { type Bucket, BucketServiceDefinition, conflictPolicyToJSON } from '../../gen/kindred/v1/bucket.ts';
import { ClusterServiceDefinition } from '../../gen/kindred/v1/cluster.ts';
import {
  blindWriteToJSON,
  consistencyLevelToJSON,
  durabilityToJSON,
  handoffToJSON,
} from '../../gen/kindred/v1/types.ts';
import type { ClusterClient } from '../../toolkit/client/client.ts';
import { addConnectionOptions, type ConnectionFlags } from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { bytesText } from '../../toolkit/output/bytes-text.ts';
import { tellMap, watchToEnd } from '../../toolkit/output/change-progress.ts';
import { durationMsOf, formatDurationMs } from '../../toolkit/output/duration-text.ts';
import { enumText } from '../../toolkit/output/enum-text.ts';
import { clusterCommand } from '../../toolkit/output/suggested-command.ts';
import { plainTable } from '../../toolkit/output/table.ts';
import { lineColumns, UsageError } from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';

interface SettingFlags extends ConnectionFlags {
  readonly set: Readonly<Record<string, string>>;
  readonly replication?: string;
  readonly copies?: string;
  readonly leaderRegion?: string;
  readonly level?: string;
}

interface UpdateFlags extends SettingFlags {
  readonly watch?: boolean;
}

/** Guards against a server that returns pages forever. One page normally holds all buckets, because there can be at most 1,000. */
const PAGES_MAX = 10;

export function addBucketCommands(program: Command, context: CommandContext): void {
  addConnectionOptions(program.command('buckets').description('list all buckets and their settings')).action(
    clientAction(context, listBuckets),
  );
  const bucket = program
    .command('bucket')
    .description('create, update or delete a bucket while the cluster runs');
  addSettingOptions(bucket, 'create', 'create a bucket that is ready to use immediately').action(
    clientAction(context, createBucket),
  );
  addSettingOptions(bucket, 'update', 'change the settings of a bucket')
    .addHelpText(
      'after',
      '\nTo reset a setting to its default, leave the value empty, as in "--set ttl_ms=".',
    )
    .option('-w, --watch', 'show progress until all keys have the new number of replicas')
    .action(clientAction(context, updateBucket));
  addConnectionOptions(
    bucket
      .command('delete')
      .description('permanently delete a bucket and all its keys')
      .addHelpText('after', "\nYou can reuse the name after every member has removed the bucket's keys.")
      .argument('<name>', 'bucket to delete; "default" cannot be deleted')
      .option('--confirm <name>', 'name of the bucket again, to confirm the deletion'),
  ).action(clientAction(context, deleteBucket));
}

async function listBuckets(run: CommandRun): Promise<void> {
  const buckets = (await allBuckets(run.client)).map(bucketJson);
  run.print({ buckets }, bucketsText(buckets, lineColumns(run.terminal)));
}

async function createBucket(run: CommandRun<SettingFlags>, name: string): Promise<void> {
  run.whenUnknown = unknownAdvice(run);
  const request = { name, settings: settingsOf(run.flags) };
  const { mapNumber } = await run.client.mutate(ClusterServiceDefinition, 'createBucket', request);
  run.print({ mapNumber }, `created bucket ${name}\n`);
}

async function updateBucket(run: CommandRun<UpdateFlags>, name: string): Promise<number> {
  run.whenUnknown = unknownAdvice(run);
  const request = { name, settings: settingsOf(run.flags) };
  const { mapNumber, isCopied } = await run.client.mutate(ClusterServiceDefinition, 'updateBucket', request);
  if (isCopied && run.flags.watch === true) return await watchToEnd(run, mapNumber);
  const what = 'replication' in request.settings ? 'replication factor' : 'replicas';
  run.print({ mapNumber, isCopied }, () => {
    if (isCopied) tellMap(run, mapNumber, `changing the ${what} of bucket ${name}`);
    else run.terminal.out(`updated bucket ${name}\n`);
  });
  return CLIENT_EXIT.ok;
}

async function deleteBucket(
  run: CommandRun<ConnectionFlags & { readonly confirm?: string }>,
  name: string,
): Promise<void> {
  run.whenUnknown = unknownAdvice(run);
  if (run.flags.confirm !== name) {
    const again = clusterCommand(run.flags, 'bucket', 'delete', name, '--confirm', name);
    throw new UsageError(`this permanently deletes bucket ${name} and all its keys. To confirm: ${again}`);
  }
  const { mapNumber } = await run.client.mutate(ClusterServiceDefinition, 'deleteBucket', { name });
  run.print({ mapNumber }, `deleted bucket ${name}\n`);
}

function addSettingOptions(bucket: Command, verb: string, description: string): Command {
  return addConnectionOptions(
    bucket
      .command(verb)
      .description(description)
      .argument(
        '<name>',
        'bucket name of 1 to 64 lowercase letters, digits, underscores, periods and hyphens',
      )
      .option('--replication <copies>', 'replication factor, from 1 to 15')
      .option('--copies <region=count>', 'replicas in each region, such as eu=3,us=3; other regions get none')
      .option('--leader-region <region>', 'region that normally leads the keys of a linearizable bucket')
      .option('--level <level>', 'default level of reads and writes, such as quorum or local-quorum')
      .addOption(
        new Option(
          '-s, --set <field=value>',
          'a bucket setting as named in the configuration file, such as ttl_ms=1800000; repeatable',
        )
          .argParser(collectSetting)
          .default({}, 'none'),
      ),
  );
}

function unknownAdvice({ flags }: CommandRun): string {
  return `check whether the change was applied: ${clusterCommand(flags, 'buckets')}`;
}

function settingsOf({ set, replication, copies, leaderRegion, level }: SettingFlags): Record<string, string> {
  if (copies && parseRegionCopies(copies) === undefined)
    throw new UsageError(`--copies ${copies}: list each region once with its count, such as eu=3,us=3`);
  return {
    ...(level !== undefined && { read_level: level, write_level: level }),
    ...set,
    ...(replication !== undefined && { replication }),
    ...(copies !== undefined && { copies }),
    ...(leaderRegion !== undefined && { leader_region: leaderRegion }),
  };
}

function collectSetting(text: string, before: SettingFlags['set']): SettingFlags['set'] {
  const split = text.indexOf('=');
  if (split < 1) throw new InvalidArgumentError('It must be field=value, such as ttl_ms=1800000.');
  return { ...before, [text.slice(0, split)]: text.slice(split + 1) };
}

async function allBuckets(client: ClusterClient): Promise<Bucket[]> {
  const buckets: Bucket[] = [];
  let pageToken = '';
  for (let page = 0; page < PAGES_MAX; page++) {
    const request = { pageSize: 0, pageToken };
    const response = await client.query(BucketServiceDefinition, 'listBuckets', request);
    buckets.push(...response.buckets);
    pageToken = response.nextPageToken;
    if (pageToken === '') break;
  }
  return buckets;
}

type BucketReport = ReturnType<typeof bucketJson>;

function bucketJson(bucket: Bucket) {
  return {
    name: bucket.name,
    replication: bucket.replication,
    ...(Object.keys(bucket.copies).length > 0 && {
      copies: replicationOf(bucket.copies).copies,
      leaderRegion: bucket.leaderRegion || null,
    }),
    read: enumText(consistencyLevelToJSON(bucket.defaultRead), 'CONSISTENCY_LEVEL_'),
    write: enumText(consistencyLevelToJSON(bucket.defaultWrite), 'CONSISTENCY_LEVEL_'),
    durability: enumText(durabilityToJSON(bucket.defaultDurability), 'DURABILITY_'),
    handoff: enumText(handoffToJSON(bucket.defaultHandoff), 'HANDOFF_'),
    conflicts: enumText(conflictPolicyToJSON(bucket.conflictPolicy), 'CONFLICT_POLICY_'),
    blindWrites: enumText(blindWriteToJSON(bucket.defaultBlindWrite), 'BLIND_WRITE_'),
    ttlMs: durationMsOf(bucket.defaultTtl) ?? null,
    warnSiblings: bucket.warnSiblings,
    maxSiblings: bucket.maxSiblings,
    maxValueBytes: bucket.maxValueBytes,
    ...(bucket.history !== undefined && {
      history: bucket.history,
      historyMs: durationMsOf(bucket.historyAge) ?? 0,
    }),
  };
}

function bucketsText(buckets: readonly BucketReport[], columns: number): string {
  const hasHistory = buckets.some(({ history }) => history !== undefined);
  const head = [
    'bucket',
    buckets.some(({ copies }) => copies !== undefined) ? 'copies' : 'N',
    'read',
    'write',
    'durability',
    'handoff',
    'conflicts',
    'blind',
    'ttl',
    'max value',
    ...(hasHistory ? ['history'] : []),
  ];
  const rows = buckets.map((bucket) => [
    bucket.name,
    bucket.copies === undefined
      ? String(bucket.replication)
      : regionCopiesText(bucket.copies) + (bucket.leaderRegion ? ` (leader ${bucket.leaderRegion})` : ''),
    bucket.read,
    bucket.write,
    bucket.durability,
    bucket.handoff,
    bucket.conflicts,
    bucket.blindWrites,
    bucket.ttlMs === null ? 'never' : formatDurationMs(bucket.ttlMs),
    bytesText(bucket.maxValueBytes),
    ...(hasHistory
      ? [
          bucket.history === undefined
            ? 'none'
            : `${bucket.history} for ${formatDurationMs(bucket.historyMs ?? 0)}`,
        ]
      : []),
  ]);
  return plainTable(head, rows, columns);
}
