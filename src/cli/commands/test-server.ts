import { flushCompileCache } from 'node:module';
import { createInterface } from 'node:readline';
import type { Command } from 'commander';
import { TestClock } from '../../dev/test-server/test-clock.ts';
import { systemEnv } from '../../env/system-env.ts';
import type { CommandContext } from '../../toolkit/run-command.ts';

export function addTestServerCommand(program: Command, { terminal }: CommandContext): void {
  program
    .command('test-server')
    .description("run a temporary in-memory node for an application's tests")
    .addHelpText(
      'after',
      '\nThe test fixtures of the client libraries run this command for you. The node listens on a free\n' +
        'loopback port, keeps one replica of each key, and ignores configuration files and environment\n' +
        'variables. It exits and discards its data when standard input closes.\n\n' +
        'When the node is ready, it prints \'{"endpoint":"127.0.0.1:PORT"}\' on one line. To expire keys and\n' +
        'locks, advance its clock by writing a line such as \'{"advanceMs":60000}\' to standard input.\n' +
        'The node replies to each line with \'{"ok":true}\' or \'{"error":"..."}\'.',
    )
    .action(async () => {
      const print = (reply: object): void => terminal.out(`${JSON.stringify(reply)}\n`);
      const clock = new TestClock(systemEnv().clock);
      const { startTestNode } = await import('../../dev/test-server/test-node.ts');
      const endpoint = await startTestNode(clock);
      // A process that is killed doesn't save the compile cache. Saving it can block for seconds, so it must finish before clients connect.
      flushCompileCache();
      print({ endpoint });
      // The node has nothing to save, so it ends with the process instead of draining its clients.
      for await (const line of createInterface({ input: terminal.stdin, crlfDelay: Infinity }))
        print(clock.execute(line));
    });
}
