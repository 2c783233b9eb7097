import { type Command, Option } from 'commander';
import { ConfigError } from '../../config/config-error.ts';
import { hostProblem } from '../../config/host.ts';
import { machineEntries } from '../../core/cluster-map/shards.ts';
import { loadConfig } from '../../server/server-settings.ts';
import { clientNameProblem } from '../../tls/core/bearer.ts';
import {
  authorityName,
  type Issued,
  initAuthority,
  issueInto,
  pairPaths,
} from '../../toolkit/certificate-folder.ts';
import { collect, parseCount } from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { expandHome } from '../../toolkit/home-path.ts';
import { UsageError } from '../../toolkit/output/terminal.ts';
import type { CommandContext } from '../../toolkit/run-command.ts';

interface CertsFlags {
  readonly folder: string;
  readonly days: number;
  readonly force?: boolean;
}

interface InitFlags extends CertsFlags {
  readonly clusterId: string;
  readonly config?: string;
}

const idPattern = /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/;
/** The maximum validity period, 100 years. It is limited because some programs reject dates after the year 9999. */
const daysMax = 36_500;
const certificateDays = 365;

export function addCertsCommand(program: Command, context: CommandContext): void {
  const { terminal } = context;
  const certs = program
    .command('certs')
    .description('create a certificate authority (CA) and certificates for nodes and clients');
  const run = async (make: () => Promise<string>): Promise<void> => {
    try {
      terminal.out(`${await make()}\n`);
    } catch (error) {
      const isSystemError = error instanceof Error && 'syscall' in error;
      if (!(error instanceof UsageError || error instanceof ConfigError || isSystemError)) throw error;
      terminal.err(`error: ${error.message}\n`);
      context.exit(isSystemError ? CLIENT_EXIT.failed : CLIENT_EXIT.usage);
    }
  };
  withFileOptions(certs.command('init').description('create the CA that signs the certificates'), 3650)
    .option('--cluster-id <id>', 'ID of the cluster, as in the cluster.id setting', 'kindred')
    .addOption(
      new Option(
        '-c, --config <file>',
        "take the cluster's ID from this configuration file, and also create one-year certificates for its members and for the client admin",
      ).conflicts('clusterId'),
    )
    .action((flags: InitFlags) => run(() => init(flags, terminal)));
  withFileOptions(certs.command('node <id>').description('create a node certificate'), certificateDays)
    .option(
      '--host <host>',
      'host name or IP address of the node, as in its members[].host setting; repeatable',
      collect,
      [],
    )
    .action((id: string, flags: CertsFlags & { host: readonly string[] }) =>
      run(async () => {
        checkId(id, 'the node ID');
        for (const host of flags.host) {
          const problem = hostProblem(host.replace(/^\*\./, ''));
          if (problem !== undefined) throw new UsageError(`--host "${host}" ${problem}`);
        }
        return issuedText(
          await issueInto(folderOf(flags), { kind: 'node', name: id }, flags.host, optionsOf(flags)),
        );
      }),
    );
  withFileOptions(
    certs.command('client <name>').description('create a client certificate'),
    certificateDays,
  ).action((name: string, flags: CertsFlags) =>
    run(async () => {
      const problem = clientNameProblem(name);
      if (problem !== undefined) throw new UsageError(`the client name ${problem}`);
      return issuedText(await issueInto(folderOf(flags), { kind: 'client', name }, [], optionsOf(flags)));
    }),
  );
}

async function init(flags: InitFlags, terminal: CommandContext['terminal']): Promise<string> {
  const loaded =
    flags.config === undefined
      ? undefined
      : loadConfig({ config: flags.config, member: [], set: [], isForAnyMember: true }, terminal).config;
  const config = loaded?.founding ?? loaded;
  const clusterId = config?.cluster.id ?? flags.clusterId;
  checkId(clusterId, '--cluster-id');
  const folder = folderOf(flags);
  const notAfter = await initAuthority(folder, clusterId, optionsOf(flags));
  const { certificate, key } = pairPaths(folder, authorityName);
  const lines = [
    `${certificate}: CA certificate of cluster ${clusterId}, valid until ${dayText(notAfter)}. Copy it to all nodes and clients`,
    `${key}: CA private key. Anyone who has it can issue certificates, so keep it secret and don't copy it to the nodes`,
  ];
  if (config === undefined) return lines.join('\n');
  const options = optionsOf({ ...flags, days: certificateDays });
  lines.push(issuedText(await issueInto(folder, { kind: 'client', name: 'admin' }, [], options)));
  for (const { id, host } of machineEntries(config.members))
    lines.push(issuedText(await issueInto(folder, { kind: 'node', name: id }, [host], options)));
  return lines.join('\n');
}

function withFileOptions(command: Command, days: number): Command {
  return command
    .option('--folder <path>', 'directory for the certificates and keys', 'certs')
    .option('--days <count>', 'validity period in days', parseCount, days)
    .option('--force', 'overwrite existing files');
}

function folderOf({ folder }: CertsFlags): string {
  return expandHome(folder);
}

function optionsOf({ days, force }: CertsFlags): { readonly days: number; readonly force: boolean } {
  if (days > daysMax) throw new UsageError(`--days is ${days}, but must be at most ${daysMax}`);
  return { days, force: force === true };
}

function checkId(id: string, what: string): void {
  if (!idPattern.test(id)) {
    throw new UsageError(
      `${what} is "${id}", but must be 1 to 63 lowercase letters, digits and hyphens, and cannot start or end with a hyphen`,
    );
  }
}

function issuedText({ paths, bearer, hosts, notAfter }: Issued): string {
  const places = hosts.length === 0 ? '' : `, for ${hosts.join(', ')}`;
  return `${paths.certificate}, ${paths.key}: ${bearer.kind} ${bearer.name} of cluster ${bearer.cluster}${places}, valid until ${dayText(notAfter)}`;
}

function dayText(date: Date): string {
  return date.toISOString().slice(0, 10);
}
