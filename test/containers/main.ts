/** Builds the image, and tests it under Kubernetes or Docker Compose. README.md describes the tests. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { Command } from 'commander';

const cache = process.env['CI_CACHE'] ?? join(homedir(), '.cache/kindred-ci');
const directory = join(cache, 'containers');
const buildImage = join(import.meta.dirname, 'build-image');

const interruption = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => interruption.abort());

const program: Command = new Command('npm run containers --')
  .description('Tests the image with real container runtimes, in private namespaces.')
  .hook('preAction', () => {
    if (process.getuid?.() !== 0) program.error('These tests create namespaces, so they must run as root.');
  });
program
  .command('compose')
  .description('run deploy/compose.yaml on a Docker engine')
  .action(async () => {
    await run(buildImage, directory);
    await run(join(import.meta.dirname, 'compose'), directory);
  });
await program.parseAsync();

/** Runs a program in its own process group, and exits if it fails. After Ctrl-C, the group gets SIGTERM and time to clean up. */
async function run(executable: string, ...args: readonly string[]): Promise<void> {
  const child = spawn(executable, args, { detached: true, stdio: ['ignore', 'inherit', 'inherit'] });
  const stop = (): boolean => process.kill(-(child.pid as number), 'SIGTERM');
  interruption.signal.addEventListener('abort', stop);
  const [exitCode] = await once(child, 'exit');
  interruption.signal.removeEventListener('abort', stop);
  if (interruption.signal.aborted) process.exit(130);
  if (exitCode !== 0) process.exit(1);
}
