/** Tests the output and error handling of a serving process from the outside, by running small programs. */

import { type ChildProcessByStdio, execFileSync, spawn } from 'node:child_process';
import { constants } from 'node:fs';
import type { Readable, Writable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { expect, test } from 'vitest';

/** Runs a program that imports from `src/`. */
function run(program: string): ChildProcessByStdio<Writable, Readable, Readable> {
  const source = program.replaceAll("from 'src/", `from '${new URL('../', import.meta.url).href}`);
  return spawn(process.execPath, ['--input-type=module', '--eval', source], {
    stdio: ['pipe', 'pipe', 'pipe'],
  });
}

async function outcomeOf(
  child: ReturnType<typeof run>,
): Promise<{ out: string; err: string; code: number | null }> {
  const code = new Promise<number | null>((resolve) => child.once('close', resolve));
  const [out, err] = await Promise.all([text(child.stdout), text(child.stderr)]);
  return { out, err, code: await code };
}

test('a slow reader receives the last lines before an exit', async () => {
  const lines = 2_000;
  const child = run(`
      import { readSync, writeSync } from 'node:fs';
      import { systemEnv } from 'src/env/system-env.ts';
      import { openServingOutput } from 'src/server/serving-output.ts';
      // Each pause before a retry lasts until the reader has run, however long that takes.
      Atomics.wait = () => {
        writeSync(2, '.');
        readSync(0, Buffer.alloc(1));
      };
      const output = openServingOutput(process.stdout, { timers: systemEnv().timers, onRecovered() {} });
      for (let line = 0; line < ${lines}; line++) output.write('x'.repeat(99) + '\\n');
      output.write('the reason\\n');
      process.exit(3);`);
  const outcome = outcomeOf(child);
  child.stderr.on('data', () => setImmediate(() => child.stdin.write('.')));
  const { out, err, code } = await outcome;
  expect(err).toMatch(/^\.*$/);
  expect(out.length).toBe(lines * 100 + 'the reason\n'.length);
  expect(out.endsWith('the reason\n')).toBe(true);
  expect(code).toBe(3);
});

test.skipIf(process.platform !== 'linux')('an exit makes a shared pipe blocking again', () => {
  const source = `
    import { openServingOutput } from '${new URL('serving-output.ts', import.meta.url).href}';
    openServingOutput(process.stdout, {});`;
  const script = '"$0" --input-type=module --eval "$1" && cat /proc/self/fdinfo/1';
  const status = execFileSync('sh', ['-c', script, process.execPath, source], { encoding: 'utf8' });
  expect(status).toMatch(/^flags:/m);
  expect(Number.parseInt(status.split('flags:')[1] as string, 8) & constants.O_NONBLOCK).toBe(0);
});

test('the process survives an unhandled connection error, but exits on a bug', async () => {
  const { out, err, code } = await outcomeOf(
    run(`
      import { createServer, connect } from 'node:net';
      import { surviveBrokenConnections } from 'src/server/uncaught-errors.ts';
      surviveBrokenConnections({
        onBrokenConnection(error) {
          console.log('broken', error.code);
          setImmediate(() => { throw new TypeError('a mistake'); });
        },
        onBug: (error) => console.log('defect', error.message),
      });
      const server = createServer((socket) => socket.resetAndDestroy());
      server.listen(0, '127.0.0.1', () => connect(server.address().port, '127.0.0.1'));`),
  );
  expect({ out, err, code }).toEqual({ out: 'broken ECONNRESET\ndefect a mistake\n', err: '', code: 1 });
});
