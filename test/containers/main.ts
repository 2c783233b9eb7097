/** Builds the image, and tests it under Kubernetes or Docker Compose. README.md describes the tests. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { Argument, Command } from 'commander';
import { root } from '../../tools/command.ts';
import { previousRelease, releaseCommits } from '../../tools/releases.ts';

const scenarios = ['upgrade', 'drains', 'zones', 'growth', 'shards'];
const cache = process.env['CI_CACHE'] ?? join(homedir(), '.cache/kindred-ci');
const images = join(cache, 'containers');
const install = join(root, '.ci/install');
const here = (name: string): string => join(import.meta.dirname, name);

const interruption = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => interruption.abort());

const program: Command = new Command('npm run containers --')
  .description('Tests the image with real container runtimes, in private namespaces.')
  .hook('preAction', () => {
    if (process.getuid?.() !== 0) program.error('These tests create namespaces, so they must run as root.');
  });
program
  .command('kubernetes')
  .description('run the Helm chart on a kubelet')
  .addArgument(new Argument('[scenario...]').choices(scenarios).default(scenarios, 'all'))
  .action(async (chosen: readonly string[]) => {
    for (const need of ['container-tools', 'conda-packages', 'pod-runtime']) await run(install, need);
    await run(here('build-image'), images);
    if (chosen.includes('upgrade') || chosen.includes('drains'))
      await run(here('build-image'), images, releaseCommits[previousRelease]);
    await run(here('with-kubelet'), cache, process.execPath, here('kubernetes.ts'), ...chosen);
  });
program
  .command('compose')
  .description('run deploy/compose.yaml on a Docker engine')
  .action(async () => {
    await run(install, 'container-tools');
    await run(here('build-image'), images);
    await run(here('compose'), images);
  });
await program.parseAsync();

/** Runs a program in its own process group, and exits if it fails. After Ctrl-C, the group gets SIGTERM and time to clean up. */
async function run(executable: string, ...args: readonly string[]): Promise<void> {
  const child = spawn('setpriv', ['--pdeathsig', 'TERM', executable, ...args], {
    env: { ...process.env, CI_CACHE: cache, PATH: `${process.env['PATH']}:/usr/sbin` },
    detached: true,
    stdio: ['ignore', 'inherit', 'inherit'],
  });
  const stop = (): boolean => process.kill(-(child.pid as number), 'SIGTERM');
  interruption.signal.addEventListener('abort', stop);
  const [exitCode] = await once(child, 'exit');
  interruption.signal.removeEventListener('abort', stop);
  if (interruption.signal.aborted) process.exit(130);
  if (exitCode !== 0) process.exit(1);
}
