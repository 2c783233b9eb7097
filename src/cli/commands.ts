import { Command } from 'commander';
import { ALIAS_HELP } from '../toolkit/aliases.ts';
import { EXIT_CODE_HELP } from '../toolkit/exit-code.ts';
import type { DevContext } from './commands/dev.ts';
import { addExamples, helpLayout } from './help.ts';

type AddCommands = (program: Command, context: DevContext) => void;

const scans = async (): Promise<AddCommands> => (await import('./commands/scan.ts')).addScanCommands;
const replicas = async (): Promise<AddCommands> =>
  (await import('./commands/replicas.ts')).addReplicaCommands;
const buckets = async (): Promise<AddCommands> => (await import('./commands/bucket.ts')).addBucketCommands;
const writes = async (): Promise<AddCommands> => (await import('./commands/write.ts')).addWriteCommands;

/**
 * The loader of each command, in the groups and the order of `--help`. Only the requested command is loaded, because loading all of
 * them takes almost a second.
 */
const groups: Readonly<Record<string, Readonly<Record<string, () => Promise<AddCommands>>>>> = {
  Start: {
    dev: async () => (await import('./commands/dev.ts')).addDevCommand,
    server: async () => (await import('./commands/server.ts')).addServerCommand,
  },
  Keys: {
    put: writes,
    get: async () => (await import('./commands/get.ts')).addGetCommand,
    delete: writes,
    scan: scans,
    ls: scans,
    count: scans,
    watch: async () => (await import('./commands/watch.ts')).addWatchCommand,
    update: async () => (await import('./commands/update.ts')).addUpdateCommand,
    touch: writes,
    resolve: async () => (await import('./commands/resolve.ts')).addResolveCommand,
    history: async () => (await import('./commands/history.ts')).addHistoryCommand,
    revert: async () => (await import('./commands/revert.ts')).addRevertCommand,
    transact: async () => (await import('./commands/transact.ts')).addTransactCommand,
    lock: async () => (await import('./commands/lock.ts')).addLockCommand,
  },
  'Data in bulk': {
    import: async () => (await import('./commands/import.ts')).addImportCommand,
    export: async () => (await import('./commands/export.ts')).addExportCommand,
    backup: async () => (await import('./commands/backup.ts')).addBackupCommand,
    restore: async () => (await import('./commands/restore.ts')).addRestoreCommand,
    rewind: async () => (await import('./commands/rewind.ts')).addRewindCommand,
  },
  Cluster: {
    status: async () => (await import('./commands/status.ts')).addStatusCommand,
    buckets,
    bucket: buckets,
    cluster: async () => (await import('./commands/cluster.ts')).addClusterCommand,
    region: async () => (await import('./region/command.ts')).addRegionCommand,
    repair: async () => (await import('./commands/repair.ts')).addRepairCommand,
  },
  Diagnostics: {
    top: async () => (await import('./commands/top.ts')).addTopCommand,
    inspect: replicas,
    locate: replicas,
    divergence: async () => (await import('./commands/divergence.ts')).addDivergenceCommand,
    bench: async () => (await import('./commands/bench.ts')).addBenchCommand,
  },
  Security: {
    certs: async () => (await import('./commands/certs.ts')).addCertsCommand,
    access: async () => (await import('./commands/access.ts')).addAccessCommand,
    token: async () => (await import('./commands/token.ts')).addTokenCommand,
  },
  Other: {
    'test-server': async () => (await import('./commands/test-server.ts')).addTestServerCommand,
    completion: async () => (await import('./commands/completion.ts')).addCompletionCommand,
  },
};
const commands = new Map(
  Object.entries(groups).flatMap(([group, loaders]) =>
    Object.entries(loaders).map(([name, load]) => [name, { heading: `${group}:`, load }]),
  ),
);

/** Builds the program with only the named command, or with all commands if the name is missing or unknown. */
export async function buildProgram(context: DevContext, version: string, name?: string): Promise<Command> {
  const { terminal } = context;
  const program = new Command('kindred')
    .description(
      'Kindred is a distributed key-value store with a gRPC API.\n' +
        'Start a cluster with "kindred dev", then try "kindred put KEY VALUE" and "kindred get KEY".',
    )
    .version(version, '-V, --version')
    .configureHelp(helpLayout([...commands.keys()]))
    .showHelpAfterError('(use --help for more information)')
    .addHelpText('after', ALIAS_HELP)
    .addHelpText('after', EXIT_CODE_HELP)
    .configureOutput({ writeOut: (text) => terminal.out(text), writeErr: (text) => terminal.err(text) })
    .exitOverride();
  const requested = commands.get(name ?? '');
  const loaders = requested === undefined ? [...commands.values()].map(({ load }) => load) : [requested.load];
  for (const load of new Set(loaders)) (await load())(program, context);
  addExamples(program);
  // This follows the loaders, or their subcommands would inherit the group of `help`.
  program.commandsGroup('Other:').helpCommand(true);
  for (const command of program.commands) {
    command.helpGroup(commands.get(command.name())?.heading ?? '');
    command.configureOutput({
      outputError: (text, write) =>
        write(shortened(text) + dashAdvice(command, text) + patternAdvice(command, text)),
    });
  }
  return program;
}

/** Truncates the argument that an error message quotes. A value that was mistaken for an option can be as long as a certificate. */
function shortened(error: string): string {
  return error.replace(/'([^']{60})[^']+'/, "'$1...'");
}

/** Returns advice for extra arguments. Users of other stores often type `keys cart-*`. */
function patternAdvice(command: Command, error: string): string {
  if (!error.startsWith('error: too many arguments')) return '';
  if (command.name() === 'scan' || command.name() === 'count')
    return `To select keys by prefix, use: kindred ${command.name()} --prefix PREFIX\n`;
  return command.name() === 'put' ? 'Put quotes around a KEY or VALUE that contains spaces.\n' : '';
}

/** Advice for options that users know from other stores or commands. */
const otherOptions: ReadonlyMap<string, string> = new Map([
  ['get --prefix', 'To read the keys under a prefix, use: kindred scan --prefix PREFIX --values'],
  ['get --rev', 'To read an earlier version, use --at.'],
  ['put --prev-kv', 'To print the previous value, use --return-previous.'],
  ['delete --prev-kv', 'To print the previous value, use --return-previous.'],
  [
    'history --prefix',
    'A history belongs to one key. To list the changed keys under a prefix, use: kindred revert --prefix PREFIX --to 1h --dry-run',
  ],
]);

/** Returns advice for a KEY or VALUE that was mistaken for an option because it starts with a dash. */
function dashAdvice(command: Command, error: string): string {
  const other = otherOptions.get(`${command.name()} ${/^error: unknown option '([\w-]+)/.exec(error)?.[1]}`);
  if (other !== undefined) return `${other}\n`;
  const names = command.registeredArguments.map((argument) => argument.name().toUpperCase());
  if (!error.startsWith('error: unknown option') || names.length === 0 || error.includes('Did you mean'))
    return '';
  if (command.name() === 'lock') return 'Put -- before the command: kindred lock [options] NAME -- COMMAND\n';
  if (error.includes("'--consistency")) return 'To choose a consistency level, use --level.\n';
  // Other arguments, such as paths and names, rarely begin with a dash, so the user more likely mistyped an option.
  if (!names.some((name) => ['KEY', 'VALUE'].includes(name))) return '';
  const file = names.includes('VALUE') ? ', or pass the value with --file or on standard input' : '';
  return `Put -- before a ${names.join(' or ')} that starts with -: kindred ${command.name()} [options] -- ${names.join(' ')}${file}\n`;
}
