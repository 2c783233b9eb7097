import type { Command } from 'commander';
import { splitBucketGroup } from '../../core/layout/record-key.ts';
import { quote } from '../output/bytes-text.ts';

/** Turns `--bucket BUCKET/GROUP` into the flags `bucket` and `group` before the command runs. */
export function acceptBucketGroup(command: Command): Command {
  return command.hook('preAction', () => {
    const flags = command.opts<{ bucket?: string; group?: string; base64?: boolean; hex?: boolean }>();
    const { bucket, group } = splitBucketGroup(flags.bucket ?? '');
    if (group === undefined) return;
    if (bucket === '' || group === '')
      command.error(`error: --bucket must be BUCKET or BUCKET/GROUP, but is ${quote(flags.bucket ?? '')}`);
    if (flags.group !== undefined)
      command.error(`error: --bucket already names the group ${quote(group)}, so omit --group`);
    // The text is plain even with --hex or --base64, which do apply to --group.
    const encoding = flags.base64 === true ? 'base64' : flags.hex === true ? 'hex' : 'utf8';
    command.setOptionValue('bucket', bucket);
    command.setOptionValue('group', Buffer.from(group).toString(encoding));
  });
}
