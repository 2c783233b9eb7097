/**
 * On Windows, every signal kills a process, so the supervisor asks a node to stop with a message.
 *
 * @module-tag gate
 */

import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { portsOf } from '../../src/supervisor/port-plan.ts';
import { Supervisor } from '../../src/supervisor/supervisor.ts';
import { root } from '../../tools/command.ts';
import { freePortBase } from '../../tools/free-ports.ts';
import { pretendPlatform } from '../support/fakes/platform.ts';

test('a node stops cleanly without a signal', async () => {
  const ports = portsOf('n1', await freePortBase(1));
  const member = `n1@127.0.0.1:${ports.client}:${ports.peer}:${ports.http}`;
  const flags = [
    '--exit-with-parent',
    '--engine',
    'memory',
    '--member',
    member,
    '--set=initial_cluster_state=new',
  ];
  const lines: string[] = [];
  const supervisor = new Supervisor(
    { events: { onLine: (_, line) => lines.push(line), onDeath: () => {} } },
    {
      nodes: [{ ...ports, arguments: ['server', ...flags] }],
      mainPath: join(root, 'src/main.ts'),
      host: '127.0.0.1',
    },
  );
  supervisor.start('n1');
  onTestFinished(async () => void (await supervisor.kill('n1')));
  expect(await supervisor.waitUntilReady('n1', new AbortController().signal), lines.join('\n')).toBe(true);

  pretendPlatform('win32');
  expect(await supervisor.stop('n1', 60_000)).toBe('exit code 0');
  expect(lines.join('\n')).toContain('the parent process asked');
});
