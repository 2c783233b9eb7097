import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { freePortBase, freePorts } from './free-ports.ts';

// Otherwise a proxy could take the port of a node that hasn't started yet.
test('never returns a port twice, even before anything listens on it', async () => {
  const given: number[] = [];
  for (let asked = 0; asked < 200; asked++) given.push(...(await freePorts(3)));
  const base = await freePortBase(2);
  given.push(...[0, 1, 100, 101, 200, 201].map((above) => base + above));
  expect(given).toHaveLength(606);
  expect(new Set(given).size).toBe(given.length);
});

test('never returns the same port to two processes', async () => {
  const own = await freePorts(90);
  const program = `
    const { freePorts } = await import(${JSON.stringify(join(import.meta.dirname, 'free-ports.ts'))});
    console.log(JSON.stringify(await freePorts(290)));`;
  const others = await Promise.all(
    Array.from({ length: 4 }, () =>
      promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program]),
    ),
  );
  const given = others.flatMap(({ stdout }) => JSON.parse(stdout) as number[]);
  expect(given).toHaveLength(4 * 290);
  expect(given.filter((port) => own.includes(port))).toEqual([]);
});
