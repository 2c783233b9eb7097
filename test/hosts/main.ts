/** Installs the archive, and runs each suite in new network, mount and PID namespaces. README.md describes the suites. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, cpSync, existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { Argument, Command } from 'commander';
import { root } from '../../tools/command.ts';
import { Guide } from './guide.ts';

const program: Command = new Command('npm run hosts --')
  .description('Tests the installed archive on separate hosts, which are network namespaces.')
  .addArgument(new Argument('<suite...>').choices(['archive', 'guides', 'faults', 'transfers', 'systemd']))
  .option('--prefix <directory>', 'keep the installed archive here, and reuse it if it is already there')
  .option('--archive <file>', 'install this archive instead of building one')
  .option('--power-cuts <count>', 'in the systemd suite, repeat only the power cut under writes')
  .parse();
const options = program.opts<{ prefix?: string; archive?: string; powerCuts?: string }>();
if (!/^[1-9]\d*$/.test(options.powerCuts ?? '1')) program.error('--power-cuts must be a positive integer.');
if (process.getuid?.() !== 0) program.error('These tests create namespaces, so they must run as root.');

const interruption = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => interruption.abort());

// The units' users must be able to run the archive.
process.umask(0o022);
const folder = mkdtempSync(join(tmpdir(), 'kindred-hosts-'));
chmodSync(folder, 0o755);
const prefix = resolve(options.prefix ?? join(folder, 'prefix'));
try {
  const isInstalled = existsSync(join(prefix, 'bin/kindred')) || (await install());
  if (!isInstalled) process.exitCode = 1;
  else for (const suite of program.args) if (!(await runSuite(suite))) process.exitCode = 1;
} finally {
  rmSync(folder, { recursive: true, maxRetries: 5 });
}
if (interruption.signal.aborted) process.exitCode = 130;

/** Follows the guide in a copy of the checkout, with the prefix in place of /usr/local. */
async function install(): Promise<boolean> {
  const commands = new Guide('operating/running.md').block('npm run archive');
  const script = `
    git -C "$ROOT" ls-files -z --cached --others --exclude-standard |
      tar -c -C "$ROOT" --null --files-from - --ignore-failed-read console/dist console/.built | tar -x
    # The checkout already has the result of npm ci.
    npm() {
      if [[ $1 == ci ]]; then ln -s "$ROOT/node_modules" .
      elif [[ -n $ARCHIVE ]]; then cp "$ARCHIVE" .
      else command npm "$@"; fi
    }
    mkdir -p "$PREFIX"/{bin,lib}
    ${commands.replaceAll('/usr/local', '"$PREFIX"').replaceAll('x64', process.arch)}`;
  const hasPassed = await runContained('checkout', [], script, {
    ...process.env,
    ROOT: root,
    PREFIX: prefix,
    ARCHIVE: options.archive && resolve(options.archive),
    PATH: `${prefix}/bin:${process.env['PATH']}`,
  });
  console.log(`The installation took ${Math.round(process.uptime())} s.`);
  return hasPassed;
}

/** The suite gets only these variables, so that no proxy or credential of this machine applies to its hosts. */
function runSuite(suite: string): Promise<boolean> {
  const { PATH, CI_CACHE, CARGO_TARGET_DIR, CONFORMANCE_RUST_BUILD } = process.env;
  cpSync(join(import.meta.dirname, 'programs'), join(folder, 'programs'), { recursive: true });
  return runContained(suite, ['--net'], 'node "$SUITE"', {
    SUITE: join(import.meta.dirname, `${suite}.ts`),
    PREFIX: prefix,
    PATH: `${folder}/programs:${prefix}/bin:${dirname(process.execPath)}:${PATH}:/usr/sbin`,
    POWER_CUTS: options.powerCuts,
    NO_COLOR: '1',
    NODE_COMPILE_CACHE: join(folder, 'compiled'),
    CI_CACHE: CI_CACHE ?? join(homedir(), '.cache/kindred-ci'),
    CARGO_TARGET_DIR,
    CONFORMANCE_RUST_BUILD,
  });
}

/**
 * Runs a script in a new directory, as the first process of a PID namespace. When the script or this process ends, the kernel kills
 * everything in that namespace, which also removes its mounts, links and firewall rules. Returns true if the script succeeds.
 */
async function runContained(
  name: string,
  flags: readonly string[],
  script: string,
  env: NodeJS.ProcessEnv,
): Promise<boolean> {
  if (interruption.signal.aborted) return false;
  const cwd = join(folder, name);
  mkdirSync(cwd);
  const unshare = ['unshare', ...flags, '--mount', '--pid', '--fork', '--kill-child', '--mount-proc'];
  // Without `exit`, Bash would replace itself with the last command, which doesn't reap orphans.
  const child = spawn('setpriv', ['--pdeathsig', 'KILL', ...unshare, 'bash', '-ec', `${script}\nexit`], {
    cwd,
    env,
    detached: true,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  child.stdout.pipe(process.stdout);
  interruption.signal.addEventListener('abort', () => child.kill('SIGKILL'));
  const [exitCode] = await once(child, 'close');
  return exitCode === 0;
}
