/** `kindred bucket`: creates buckets and changes them while the cluster runs. */

import { type Command, InvalidArgumentError, Option } from 'commander';
import { ClusterServiceDefinition } from '../../gen/kindred/v1/cluster.ts';
import { addConnectionOptions, type ConnectionFlags } from '../client/request-options.ts';
import { CLIENT_EXIT } from '../exit-code.ts';
import { tellMap, watchToEnd } from '../output/change-progress.ts';
import { clusterCommand } from '../output/suggested-command.ts';
import { UsageError } from '../output/terminal.ts';
import { type CommandContext, runClientCommand } from '../run-command.ts';

interface SettingFlags extends ConnectionFlags {
  readonly set: Readonly<Record<string, string>>;
  readonly replication?: string;
}

interface UpdateFlags extends SettingFlags {
  readonly watch?: boolean;
}

/** Adds the command to `program`. */
export function addBucketCommand(program: Command, context: CommandContext): void {
  const bucket = program
    .command('bucket')
    .description('create, update or delete a bucket while the cluster runs');
  addCreateCommand(bucket, context);
  addUpdateCommand(bucket, context);
  addDeleteCommand(bucket, context);
}

function addCreateCommand(bucket: Command, context: CommandContext): void {
  const { terminal } = context;
  addSettingOptions(bucket, 'create', 'create a bucket that is ready to use immediately').action(
    async (name: string, flags: SettingFlags) => {
      await changeBucket(context, flags, async (client) => {
        const { mapNumber } = await client.write((node) =>
          node.call(ClusterServiceDefinition, 'createBucket', { name, settings: settingsOf(flags) }),
        );
        terminal.out(
          flags.json === true ? `${JSON.stringify({ mapNumber })}\n` : `bucket ${name} can be used\n`,
        );
        return { exit: CLIENT_EXIT.ok };
      });
    },
  );
}

function addUpdateCommand(bucket: Command, context: CommandContext): void {
  const { terminal } = context;
  addSettingOptions(bucket, 'update', 'change the settings of a bucket')
    .addHelpText(
      'after',
      '\nTo reset a setting to its default, leave the value empty, as in "--set ttl_ms=".',
    )
    .option('-w, --watch', 'show progress until all keys have the new number of replicas')
    .action(async (name: string, flags: UpdateFlags) => {
      await changeBucket(context, flags, async (client) => {
        const { mapNumber, isCopied } = await client.write((node) =>
          node.call(ClusterServiceDefinition, 'updateBucket', { name, settings: settingsOf(flags) }),
        );
        if (isCopied && flags.watch === true)
          return { exit: await watchToEnd(client, mapNumber, flags, terminal) };
        if (flags.json === true) terminal.out(`${JSON.stringify({ mapNumber, isCopied })}\n`);
        else if (isCopied)
          tellMap(mapNumber, `bucket ${name} gets another number of copies`, flags, terminal);
        else terminal.out(`bucket ${name} has its new settings\n`);
        return { exit: CLIENT_EXIT.ok };
      });
    });
}

function addDeleteCommand(bucket: Command, context: CommandContext): void {
  const { terminal } = context;
  addConnectionOptions(
    bucket
      .command('delete')
      .description('permanently delete a bucket and all its keys')
      .addHelpText('after', "\nYou can reuse the name after every member has removed the bucket's keys.")
      .argument('<name>', 'bucket to delete; "default" cannot be deleted')
      .option('--confirm <name>', 'name of the bucket again, to confirm the deletion'),
  ).action(async (name: string, flags: ConnectionFlags & { readonly confirm?: string }) => {
    await changeBucket(context, flags, async (client) => {
      if (flags.confirm !== name) {
        const again = clusterCommand(flags, 'bucket', 'delete', name, '--confirm', name);
        throw new UsageError(`this deletes all keys of bucket ${name} for good. To do so: ${again}`);
      }
      const { mapNumber } = await client.write((node) =>
        node.call(ClusterServiceDefinition, 'deleteBucket', { name }),
      );
      terminal.out(
        flags.json === true ? `${JSON.stringify({ mapNumber })}\n` : `bucket ${name} is deleted\n`,
      );
      return { exit: CLIENT_EXIT.ok };
    });
  });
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

/** Runs a command that changes a bucket. When nobody knows whether it has, the list of buckets tells. */
function changeBucket(
  context: CommandContext,
  flags: ConnectionFlags,
  command: Parameters<typeof runClientCommand>[2],
): Promise<void> {
  const whenUnknown = `see whether it has happened: ${clusterCommand(flags, 'buckets')}`;
  return runClientCommand(context, flags, command, { whenUnknown });
}

function settingsOf({ set, replication }: SettingFlags): Record<string, string> {
  return { ...set, ...(replication !== undefined && { replication }) };
}

function collectSetting(text: string, before: SettingFlags['set']): SettingFlags['set'] {
  const split = text.indexOf('=');
  if (split < 1) throw new InvalidArgumentError('It must be field=value, as ttl_ms=1800000.');
  return { ...before, [text.slice(0, split)]: text.slice(split + 1) };
}
