/**
 * Compiles the store before the first test starts a node. All processes share the compiled code (`NODE_COMPILE_CACHE` in
 * vitest.config.ts), but only a process that ends by itself adds to it, and most nodes of the tests are killed.
 */

import { runCommand } from '../../tools/command.ts';

const loaded = [
  'src/cli/commands/server.ts',
  'src/cli/commands/dev.ts',
  'src/cli/server/node-log.ts',
  'src/node/node.ts',
];

export default async function compileOnce(): Promise<void> {
  const script = loaded.map((file) => `await import('./${file}');`).join('\n');
  const { exitCode, output } = await runCommand('node', ['--input-type=module', '--eval', script]);
  if (exitCode !== 0) throw new Error(`the store does not load:\n${output}`);
}
