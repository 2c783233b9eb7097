/** Checks that the systemd unit matches the server's flags and exit codes. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { SERVER_EXIT } from '../../src/cli/exit-code.ts';
import { root, runCommand } from '../../tools/command.ts';
import { configurationOf, needProgram, readDeployed } from './tools.ts';

const unit = readDeployed('systemd/kindred@.service');
const settingOf = (name: string): string => new RegExp(`^${name}=(.*)$`, 'm').exec(unit)?.[1] ?? '';

test("a node accepts the unit's command line, and its data directory is writable", async () => {
  const [program, ...args] = settingOf('ExecStart').split(' ');
  expect(program).toBe('kindred');
  const own = args.map((argument) =>
    argument.replace('%i', 'n2').replace('/etc/kindred.yaml', join(root, 'examples', 'three-nodes.yaml')),
  );
  const config = await configurationOf(own, {});
  expect(config.node).toBe('n2');
  expect(config.storage.path).toBe(`/var/lib/${settingOf('StateDirectory')}`);
});

test('does not restart after failures that need an operator', () => {
  const codes = settingOf('RestartPreventExitStatus').split(' ').map(Number);
  expect(codes).toEqual([SERVER_EXIT.usage, SERVER_EXIT.storage]);
});

test('systemd accepts the unit', async (context) => {
  needProgram('systemd-analyze', context);
  const directory = mkdtempSync(join(tmpdir(), 'kindred-unit-'));
  try {
    // systemd also checks that the program exists, and `kindred` is not installed here.
    const file = join(directory, 'kindred@n1.service');
    writeFileSync(file, unit.replace('ExecStart=kindred', `ExecStart=${join(root, 'bin', 'kindred.js')}`));
    const { exitCode, output } = await runCommand('systemd-analyze', ['verify', file]);
    expect(output).toBe('');
    expect(exitCode).toBe(0);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
});
