import { Command } from 'commander';
import { ALIAS_HELP } from '../toolkit/aliases.ts';
import { EXIT_CODE_HELP } from '../toolkit/exit-code.ts';
import type { DevContext } from './commands/dev.ts';

type AddCommands = (program: Command, context: DevContext) => void;

const scans = async (): Promise<AddCommands> => (await import('./commands/scan.ts')).addScanCommands;
const replicas = async (): Promise<AddCommands> =>
  (await import('./commands/replicas.ts')).addReplicaCommands;
const buckets = async (): Promise<AddCommands> => (await import('./commands/bucket.ts')).addBucketCommands;
const writes = async (): Promise<AddCommands> => (await import('./commands/write.ts')).addWriteCommands;

/**
 * The loader of each command, in `--help` order. Only the requested command is loaded, because loading all of them takes almost a
 * second.
 */
const commands = {
  server: async () => (await import('./commands/server.ts')).addServerCommand,
  dev: async () => (await import('./commands/dev.ts')).addDevCommand,
  'test-server': async () => (await import('./commands/test-server.ts')).addTestServerCommand,
  get: async () => (await import('./commands/get.ts')).addGetCommand,
  inspect: replicas,
  locate: replicas,
  status: async () => (await import('./commands/status.ts')).addStatusCommand,
  top: async () => (await import('./commands/top.ts')).addTopCommand,
  cluster: async () => (await import('./commands/cluster.ts')).addClusterCommand,
  region: async () => (await import('./region/command.ts')).addRegionCommand,
  buckets,
  bucket: buckets,
  put: writes,
  delete: writes,
  touch: writes,
  update: async () => (await import('./commands/update.ts')).addUpdateCommand,
  transact: async () => (await import('./commands/transact.ts')).addTransactCommand,
  resolve: async () => (await import('./commands/resolve.ts')).addResolveCommand,
  scan: scans,
  count: scans,
  watch: async () => (await import('./commands/watch.ts')).addWatchCommand,
  lock: async () => (await import('./commands/lock.ts')).addLockCommand,
  repair: async () => (await import('./commands/repair.ts')).addRepairCommand,
  export: async () => (await import('./commands/export.ts')).addExportCommand,
  import: async () => (await import('./commands/import.ts')).addImportCommand,
  backup: async () => (await import('./commands/backup.ts')).addBackupCommand,
  restore: async () => (await import('./commands/restore.ts')).addRestoreCommand,
  rewind: async () => (await import('./commands/rewind.ts')).addRewindCommand,
  divergence: async () => (await import('./commands/divergence.ts')).addDivergenceCommand,
  bench: async () => (await import('./commands/bench.ts')).addBenchCommand,
  access: async () => (await import('./commands/access.ts')).addAccessCommand,
  token: async () => (await import('./commands/token.ts')).addTokenCommand,
  certs: async () => (await import('./commands/certs.ts')).addCertsCommand,
  completion: async () => (await import('./commands/completion.ts')).addCompletionCommand,
} as const satisfies Readonly<Record<string, () => Promise<AddCommands>>>;
type CommandName = keyof typeof commands;

/** Builds the program with only the named command, or with all commands if the name is missing or unknown. */
export async function buildProgram(context: DevContext, version: string, name?: string): Promise<Command> {
  const { terminal } = context;
  const program = new Command('kindred')
    .description(
      'Kindred is a distributed key-value store with a gRPC API.\n' +
        'Start a cluster with "kindred dev", then try "kindred put KEY VALUE" and "kindred get KEY".',
    )
    .version(version, '-V, --version')
    .showHelpAfterError('(use --help for more information)')
    .addHelpText('after', ALIAS_HELP)
    .addHelpText('after', EXIT_CODE_HELP)
    .configureOutput({ writeOut: (text) => terminal.out(text), writeErr: (text) => terminal.err(text) })
    .exitOverride();
  const loaders =
    name !== undefined && Object.hasOwn(commands, name)
      ? [commands[name as CommandName]]
      : Object.values(commands);
  for (const load of new Set(loaders)) (await load())(program, context);
  for (const command of program.commands) {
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

/** Returns advice for extra arguments. Users of other stores often type `keys cart-*` or `ls carts/`. */
function patternAdvice(command: Command, error: string): string {
  if (!error.startsWith('error: too many arguments')) return '';
  if (command.name() === 'scan' || command.name() === 'count')
    return `To select keys by prefix, use: kindred ${command.name()} --prefix PREFIX\n`;
  return command.name() === 'put' ? 'Put quotes around a KEY or VALUE that contains spaces.\n' : '';
}

/** Returns advice for a KEY or VALUE that was mistaken for an option because it starts with a dash. */
function dashAdvice(command: Command, error: string): string {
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
