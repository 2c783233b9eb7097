/**
 * Prints the SHA-256 of the client API's descriptors, ignoring comments. Clients in other languages store this hash next to their
 * generated code to detect when that code is stale.
 *
 *     node tools/client-descriptors.ts               prints the hash
 *     node tools/client-descriptors.ts --check FILE  fails unless the first 64-digit hex word in FILE matches
 *
 * Imported files (google.protobuf) are excluded, because they change with the compiler and no client generates them from here.
 * cluster.proto, access.proto and export.proto are also excluded, because they are for operators. Clients do call CreateBucket from
 * cluster.proto, through generated stubs or a message that they encode themselves. The hash doesn't cover that code, so only the
 * conformance suite checks it.
 */

import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { delimiter, dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';

const root = dirname(dirname(fileURLToPath(import.meta.url)));

function digest(): string {
  const binaries = join(root, 'node_modules/.bin');
  const path = [binaries, dirname(process.execPath), process.env['PATH'] ?? ''].join(delimiter);
  const form = ['--exclude-source-info', '--exclude-imports', '--as-file-descriptor-set'];
  const descriptors = execFileSync(
    join(binaries, 'buf'),
    [
      'build',
      '--path',
      'proto/kindred/v1',
      '--exclude-path',
      'proto/kindred/v1/access.proto',
      '--exclude-path',
      'proto/kindred/v1/cluster.proto',
      '--exclude-path',
      'proto/kindred/v1/export.proto',
      ...form,
      '--output',
      '-#format=binpb',
    ],
    { cwd: root, stdio: ['ignore', 'pipe', 'inherit'], env: { ...process.env, PATH: path } },
  );
  return createHash('sha256').update(descriptors).digest('hex');
}

const { values } = parseArgs({ options: { check: { type: 'string' } } });
const expected = digest();
if (values.check === undefined) process.stdout.write(`${expected}\n`);
else {
  const found = /\b[0-9a-f]{64}\b/.exec(readFileSync(resolve(values.check), 'utf8'))?.[0];
  if (found !== expected) {
    process.stderr.write(
      `${values.check} has the hash ${found ?? '(none)'}, but proto/kindred/v1 has ${expected}:\n` +
        "the client's generated code is out of date. Run its run/generate script and commit the changes.\n",
    );
    process.exitCode = 1;
  }
}
