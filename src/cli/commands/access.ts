import { type Command, InvalidArgumentError, Option } from 'commander';
import { isBucketName } from '../../core/layout/record-key.ts';
import { shellWord } from '../../core/shell-words.ts';
import {
  type AccessChange,
  AccessMode,
  AccessServiceDefinition,
  accessModeToJSON,
  type GetAccessResponse,
  type Grant,
  type Identity,
  type Quota,
} from '../../gen/kindred/v1/access.ts';
import { BucketServiceDefinition } from '../../gen/kindred/v1/bucket.ts';
import type { ClusterClient } from '../../toolkit/client/client.ts';
import { asFailure, CallFailure } from '../../toolkit/client/failure.ts';
import { addConnectionOptions, type ConnectionFlags, collect } from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { previewBytes } from '../../toolkit/output/bytes-text.ts';
import { grantText, parseGrant } from '../../toolkit/output/grant-text.ts';
import { clusterCommand } from '../../toolkit/output/suggested-command.ts';
import { plainTable } from '../../toolkit/output/table.ts';
import { lineColumns, UsageError } from '../../toolkit/output/terminal.ts';
import { withRetries } from '../../toolkit/retry.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';
import {
  type IdentityOptions,
  namesOf,
  type QuotaOptions,
  updatedBucketQuota,
  updatedIdentity,
} from '../access-changes.ts';
import { wholeNumber } from '../number-options.ts';

interface RoleFlags extends ConnectionFlags {
  readonly allow: readonly string[];
  readonly delete?: boolean;
}

interface IdentityFlags extends ConnectionFlags, IdentityOptions {
  readonly delete?: boolean;
}

const modes: Readonly<Record<string, AccessMode>> = {
  open: AccessMode.ACCESS_MODE_OPEN,
  report: AccessMode.ACCESS_MODE_REPORT,
  enforce: AccessMode.ACCESS_MODE_ENFORCE,
};

export function addAccessCommand(program: Command, context: CommandContext): void {
  const access = program
    .command('access')
    .description('manage roles, identities and quotas')
    .addHelpText('after', '\nWithout a subcommand, it runs "kindred access show".');
  addConnectionOptions(
    access
      .command('show', { isDefault: true })
      .description('show the access mode, roles, identities and quotas'),
  ).action(clientAction(context, showAccess));
  addConnectionOptions(access.command('whoami').description('show your identity and roles')).action(
    clientAction(context, whoAmI),
  );
  addModeCommand(access, context);
  addRoleCommand(access, context);
  addIdentityCommand(access, context);
  addQuotaCommand(access, context);
}

async function showAccess(run: CommandRun): Promise<void> {
  const response = await currentAccess(run.client);
  run.print(accessJson(response), accessText(response, lineColumns(run.terminal)));
}

async function whoAmI(run: CommandRun): Promise<number> {
  const { identity, roles, mode, problem } = await run.client.query(AccessServiceDefinition, 'whoAmI', {});
  const who =
    identity === ''
      ? problem || 'the cluster does not authenticate callers'
      : `${identity}: ${roles.join(', ') || 'no roles'}`;
  run.print({ identity, roles, mode: modeText(mode), problem }, `${who}\n${modeSentence(mode)}\n`);
  const isTokenRejected = run.client.token !== undefined && problem !== '';
  return isTokenRejected ? CLIENT_EXIT.failed : CLIENT_EXIT.ok;
}

function addModeCommand(access: Command, context: CommandContext): void {
  addConnectionOptions(
    access
      .command('mode')
      .description('choose whether the cluster enforces permissions')
      .argument(
        '<mode>',
        '"open" allows everything, "report" also logs and counts violations, and "enforce" rejects them',
        (text) => {
          const mode = Object.hasOwn(modes, text) ? modes[text] : undefined;
          if (mode === undefined) throw new InvalidArgumentError('It must be open, report or enforce.');
          return mode;
        },
      ),
  ).action(
    clientAction(context, (run, mode: AccessMode) =>
      changeAccess(run, { $case: 'mode', value: mode }, modeSentence(mode)),
    ),
  );
}

function addRoleCommand(access: Command, context: CommandContext): void {
  addConnectionOptions(
    access
      .command('role')
      .description('create a role or replace all its grants')
      .addHelpText(
        'after',
        '\nThe verbs of a grant are read, write, delete, inspect, operate, administer and all. The built-in\n' +
          'role "admin" permits everything.',
      )
      .argument('<name>', 'name of the role')
      .option(
        '--allow <grant>',
        'a grant in the form VERBS:BUCKET[/PREFIX], such as read,write:carts or inspect:*; repeatable',
        collect,
        [],
      )
      .option('--delete', 'delete the role'),
  ).action(clientAction(context, setRole));
}

function setRole(run: CommandRun<RoleFlags>, name: string): Promise<void> {
  const { client, flags } = run;
  if (flags.delete === true) return removeEntry(run, 'deleteRole', name);
  return applyChange(run, async () => {
    if (flags.allow.length === 0)
      throw new UsageError('a role requires --allow, such as --allow read,write:carts');
    const grants = flags.allow.map(parseGrant);
    const current = (await currentAccess(client)).roles.find((role) => role.name === name);
    const buckets = grants.map(({ bucket }) => bucket);
    return {
      change: { $case: 'role', value: { name, grants } },
      done: [`role ${name}: ${flags.allow.join(' ')}`, ...grants.flatMap(prefixNotes)].join('\n'),
      warnings: [
        ...removalWarnings(`role ${name}`, current?.grants.map(grantText) ?? [], grants.map(grantText)),
        ...grants.flatMap(wildcardWarnings),
        ...(await missingBucketWarnings(client, buckets)),
      ],
    };
  });
}

function addIdentityCommand(access: Command, context: CommandContext): void {
  addQuotaOptions(
    access
      .command('identity')
      .description('create or update an identity')
      .addHelpText(
        'after',
        '\nSettings that you do not specify stay unchanged. The identity "anonymous" represents unauthenticated\n' +
          'callers.',
      )
      .argument('<name>', 'name of the identity, as in "kindred certs client NAME"')
      .option('--role <name>', 'role to assign, replacing the current roles; repeatable', collect, [])
      .option(
        '--certificate <name>',
        'URI, DNS name or common name that identifies its certificates; repeatable',
        collect,
        [],
      )
      .option(
        '--subject <name>',
        'account at the identity provider whose JWTs it accepts; repeatable',
        collect,
        [],
      )
      .addOption(new Option('--clear-roles', 'remove all its roles').conflicts('role'))
      .addOption(
        new Option('--clear-certificates', 'remove all its certificate names').conflicts('certificate'),
      )
      .addOption(new Option('--clear-subjects', 'remove all its subjects').conflicts('subject'))
      .option('--delete', 'delete the identity and its tokens'),
  ).action(clientAction(context, setIdentity));
}

function setIdentity(run: CommandRun<IdentityFlags>, name: string): Promise<void> {
  const { client, flags } = run;
  if (flags.delete === true) return removeEntry(run, 'deleteIdentity', name);
  return applyChange(run, async () => {
    const { identities, mapNumber } = await currentAccess(client);
    const current = identities.find((identity) => identity.name === name);
    const value = updatedIdentity(name, current, flags);
    const limits = value.quota === undefined ? '' : `; ${quotaText(value.quota)}`;
    return {
      change: { $case: 'identity', value },
      ifMapNumber: mapNumber,
      done: `identity ${name}: ${value.roles.join(', ') || 'no roles'}${limits}`,
      warnings: removalWarnings(`identity ${name}`, settingsOf(current), settingsOf(value)),
    };
  });
}

function addQuotaCommand(access: Command, context: CommandContext): void {
  addQuotaOptions(
    access
      .command('quota')
      .description('set the quotas of a bucket')
      .addHelpText('after', '\nQuotas that you do not specify stay unchanged.')
      .argument('<bucket>', 'name of the bucket')
      .option(
        '--stored-bytes <count>',
        'approximate storage limit, counting each key once; 0 removes the limit',
        wholeNumber(0),
      ),
  ).action(clientAction(context, setQuota));
}

function setQuota(run: CommandRun<ConnectionFlags & QuotaOptions>, bucket: string): Promise<void> {
  const { client, flags } = run;
  return applyChange(run, async () => {
    const { bucketQuotas, mapNumber } = await currentAccess(client);
    const current = bucketQuotas.find((quota) => quota.bucket === bucket);
    const value = updatedBucketQuota(bucket, current, flags);
    const limits = quotaText(value.quota, value.storedBytes);
    return {
      change: { $case: 'bucketQuota', value },
      ifMapNumber: mapNumber,
      done: limits === '' ? `bucket ${bucket} has no quota` : `quota of bucket ${bucket}: ${limits}`,
      warnings: limits === '' ? [] : await missingBucketWarnings(client, [bucket]),
    };
  });
}

function addQuotaOptions(command: Command): Command {
  return addConnectionOptions(
    command
      .option(
        '--operations-per-second <count>',
        'cluster-wide limit on operations, of which each node allows its share; 0 removes the limit',
        wholeNumber(0),
      )
      .option(
        '--bytes-per-second <count>',
        'limit on the bytes of keys and values read and written; 0 removes the limit',
        wholeNumber(0),
      ),
  );
}

function currentAccess(client: ClusterClient): Promise<GetAccessResponse> {
  return client.query(AccessServiceDefinition, 'getAccess', {});
}

function settingsOf(identity: Identity | undefined): readonly string[] {
  if (identity === undefined) return [];
  const { certificates, subjects } = namesOf(identity);
  return [
    ...identity.roles.map((role) => `role ${role}`),
    ...certificates.map((name) => `certificate ${name}`),
    ...subjects.map((name) => `subject ${name}`),
    ...(identity.quota === undefined ? [] : [`the quota ${quotaText(identity.quota)}`]),
  ];
}

function removalWarnings(subject: string, before: readonly string[], after: readonly string[]): string[] {
  const removed = before.filter((setting) => !after.includes(setting));
  return removed.length === 0 ? [] : [`${subject} no longer has ${removed.join(', ')}`];
}

function wildcardWarnings(grant: Grant): string[] {
  const star = grant.keyPrefix.indexOf('*'.charCodeAt(0));
  if (star < 0) return [];
  const meant = grantText({ ...grant, keyPrefix: grant.keyPrefix.subarray(0, star) });
  return [
    `the * in ${grantText(grant)} is a literal character, not a wildcard. To match every key that starts with the text before it, use --allow ${shellWord(meant)}`,
  ];
}

/** Everywhere else, `BUCKET/TEXT` names a key group. */
function prefixNotes({ bucket, keyPrefix }: Grant): string[] {
  if (keyPrefix.length === 0) return [];
  return [
    `${previewBytes(keyPrefix)} is a key prefix, not a key group. Keys in a group need a grant for the whole bucket ${bucket}`,
  ];
}

/** Returns a warning for each bucket that doesn't exist. This isn't an error, because access can be granted in advance. */
async function missingBucketWarnings(client: ClusterClient, names: readonly string[]): Promise<string[]> {
  const warnings: string[] = [];
  for (const name of new Set(names.filter(isBucketName))) {
    const found = await client.query(BucketServiceDefinition, 'getBucket', { name }).catch(asFailure);
    // Other failures can be ignored here, because any serious problem also makes the change itself fail.
    if (found instanceof CallFailure && found.reason === 'BUCKET_UNKNOWN')
      warnings.push(`bucket ${name} does not exist. The setting takes effect once you create the bucket`);
  }
  return warnings;
}

type Change = NonNullable<AccessChange['change']>;

interface PreparedChange {
  /** The version of the cluster map that the change is based on. */
  readonly ifMapNumber?: number | undefined;
  readonly change: Change;
  /** The message to print, along with the warnings, when the change succeeds. */
  readonly done: string;
  readonly warnings?: readonly string[];
}

/** Applies one change to the access rules, and prints the message `done`. The change is safe to retry if its outcome is unknown. */
function changeAccess(run: CommandRun, change: Change, done: string): Promise<void> {
  return applyChange(run, async () => ({ change, done }));
}

const removals = {
  deleteRole: { noun: 'role', verb: 'deleted', list: 'roles', command: ['access'] },
  deleteIdentity: { noun: 'identity', verb: 'deleted', list: 'identities', command: ['access'] },
  revokeToken: { noun: 'token', verb: 'revoked', list: 'tokens', command: ['token', 'list'] },
} as const;

/**
 * Deletes a role or an identity, or revokes a token. A missing entry isn't an error, so that the command is safe to repeat. It gets
 * a warning, because a mistyped name leaves the intended entry in effect.
 */
export function removeEntry(run: CommandRun, $case: keyof typeof removals, name: string): Promise<void> {
  const { noun, verb, list, command } = removals[$case];
  return applyChange(run, async () => {
    const entries = (await currentAccess(run.client))[list];
    // Send the change in either case, because the node that was asked may not know of a new entry yet.
    const change = { $case, value: name };
    if (entries.some((entry) => ('id' in entry ? entry.id : entry.name) === name))
      return { change, done: `${verb} ${noun} ${name}` };
    const listing = clusterCommand(run.flags, ...command);
    return {
      change,
      done: `there is no ${noun} ${name}`,
      warnings: [`the ${noun} was already ${verb}, or is misspelled. To check, run ${listing}`],
    };
  });
}

const attemptsMax = 20;

/**
 * Applies a change. If another client changes the access rules first, calls `prepare` again and retries. Otherwise, a change that
 * was based on the old rules could restore a setting that the other client just removed.
 */
async function applyChange(run: CommandRun, prepare: () => Promise<PreparedChange>): Promise<void> {
  const { client, flags, terminal } = run;
  run.whenUnknown = `check whether the change was applied (${clusterCommand(flags, 'access')}), or run the command again`;
  /** The failure of an earlier attempt that may have taken effect. It outweighs any later failure. */
  let unknown: CallFailure | undefined;
  /** The map on which the last attempt depended, if it may have lost a race. */
  let racedMap: number | undefined;
  const attempt = async (): Promise<void> => {
    racedMap = undefined;
    const { change, ifMapNumber, done, warnings = [] } = await prepare();
    const request = { changes: [{ change }], ifMapNumber };
    const response = await client.mutate(AccessServiceDefinition, 'changeAccess', request).catch(asFailure);
    if (response instanceof CallFailure) {
      if (response.outcome === 'unknown') unknown = response;
      if (response.code === 'FAILED_PRECONDITION' || response.code === 'ABORTED') racedMap = ifMapNumber;
      throw response;
    }
    run.print({ mapNumber: response.mapNumber }, `${done}\n`);
    for (const warning of warnings) terminal.err(`warning: ${warning}\n`);
  };
  // Once the map has changed, the last attempt can no longer take effect.
  const hasLostRace = async (): Promise<boolean> =>
    racedMap !== undefined && (await currentAccess(client)).mapNumber !== racedMap;
  try {
    await withRetries(attemptsMax, attempt, hasLostRace);
  } catch (error) {
    throw error instanceof CallFailure ? (unknown ?? error) : error;
  }
}

function accessJson({ mode, roles, identities, bucketQuotas }: GetAccessResponse): object {
  return {
    mode: modeText(mode),
    roles: roles.map(({ name, grants }) => ({ name, allow: grants.map(grantText) })),
    identities: identities.map((identity) => ({ ...identity, ...namesOf(identity) })),
    bucketQuotas,
  };
}

function accessText({ mode, roles, identities, bucketQuotas }: GetAccessResponse, columns: number): string {
  const roleRows = roles.map(({ name, grants }) => [name, grants.map(grantText).join(' ')]);
  const rows = identities.map(({ name, roles: own, certificates, quota }) => [
    name,
    own.join(', '),
    certificates.join(', '),
    quotaText(quota),
  ]);
  const quotaRows = bucketQuotas.map(({ bucket, quota, storedBytes }) => [
    bucket,
    quotaText(quota, storedBytes),
  ]);
  const identityHead = ['identity', 'roles', 'certificates', 'quota'];
  return [
    `${modeSentence(mode)}\n\n`,
    plainTable(['role', 'allows'], roleRows, columns),
    ...(rows.length === 0 ? [] : ['\n', plainTable(identityHead, rows, columns)]),
    ...(quotaRows.length === 0 ? [] : ['\n', plainTable(['bucket', 'quota'], quotaRows, columns)]),
  ].join('');
}

function quotaText(quota: Quota | undefined, storedBytes = 0): string {
  const { operationsPerSecond: operations = 0, bytesPerSecond: bytes = 0 } = quota ?? {};
  const parts = [
    operations > 0 ? `${operations} operations/s` : '',
    bytes > 0 ? `${bytes} bytes/s` : '',
    storedBytes > 0 ? `${storedBytes} bytes stored` : '',
  ];
  return parts.filter(Boolean).join(', ');
}

function modeText(mode: AccessMode): string {
  return accessModeToJSON(mode).replace('ACCESS_MODE_', '').toLowerCase();
}

function modeSentence(mode: AccessMode): string {
  switch (mode) {
    case AccessMode.ACCESS_MODE_ENFORCE:
      return 'permissions are enforced';
    case AccessMode.ACCESS_MODE_REPORT:
      return 'permissions are not enforced, but nodes log and count violations';
    default:
      return 'permissions are not enforced: all requests are allowed';
  }
}
