import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { tierFlags } from './compiler-tiers.ts';

const isNode24 = process.versions.node.startsWith('24.');

/** Prints whether V8's flags changed at the start, and again after the startup phase. The tag is a hash of all flags. */
const program = `
  import { cachedDataVersionTag } from 'node:v8';
  import { compileQuicklyAtFirst } from ${JSON.stringify(join(import.meta.dirname, 'compiler-tiers.ts'))};
  const initial = cachedDataVersionTag();
  let restore = () => {};
  compileQuicklyAtFirst({ after: (_, task) => (restore = task) });
  const during = cachedDataVersionTag();
  restore();
  console.log(during !== initial, cachedDataVersionTag() !== during);
`;

test.each([
  [[], isNode24],
  [['--invocation_count_for_turbofan=1000'], false],
])("changes V8's flags only for the start, unless the operator passed one: %j", async (flags, isChanged) => {
  const args = [...flags, '--input-type=module', '--eval', program];
  const env = { ...process.env, NODE_NO_WARNINGS: '1' };
  expect(await promisify(execFile)(process.execPath, args, { env })).toEqual({
    stdout: `${isChanged} ${isChanged}\n`,
    stderr: '',
  });
});

test.runIf(isNode24)("the usual values are V8's defaults", async () => {
  const { stdout } = await promisify(execFile)(process.execPath, ['--v8-options']);
  for (const { name, usual } of tierFlags) expect(stdout).toContain(`default: --${name}=${usual}\n`);
});
