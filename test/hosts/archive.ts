/** Runs the archive as an ordinary user in a minimal, read-only Debian root that has no Node.js. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, globSync, openSync } from 'node:fs';
import { debianRoot } from './guest.ts';
import { sh } from './network.ts';
import { beginSuite, endSuite, eventually, step } from './suite.ts';

beginSuite();
sh(`mkdir debian
  mount --bind -o ro '${debianRoot()}' debian
  mount --bind -o ro "$PREFIX" debian/usr/local
  mount -t proc proc debian/proc
  mount --bind /dev/null debian/dev/null
  install -d -o nobody data
  mount --bind data debian/srv`);
const inDebian = 'chroot --userspec=nobody:nogroup debian /usr/bin/env -i PATH=/usr/local/bin:/usr/bin';

/** Runs `use` while a node serves, and then checks that SIGTERM reaches the node through the launcher. */
async function withNode(flags: string, use: () => void): Promise<void> {
  const log = openSync('node.log', 'a');
  const command = `exec ${inDebian} kindred server ${flags}`;
  const node = spawn('bash', ['-c', command], { stdio: ['ignore', log, log] });
  const exited = once(node, 'exit');
  await eventually(async () =>
    assert.ok(node.exitCode !== null || (await fetch('http://127.0.0.1:7600/readyz')).ok),
  );
  use();
  node.kill('SIGTERM');
  assert.deepEqual(await exited, [0, null]);
}

await step(
  'the root has no Node.js, and the archive has the licenses and the pages that messages refer to',
  async () => {
    assert.equal(sh(`${inDebian} bash -c 'type -p node nodejs npm || true'`), '');
    for (const path of [
      'LICENSE',
      'runtime/LICENSE',
      'dist/node_modules/@harperfast/rocksdb-js/LICENSE',
      'docs/operating/upgrading.md',
    ])
      assert.equal(globSync(`debian/usr/local/lib/kindred-*/${path}`).length, 1, path);
  },
);

for (const [engine, directory] of Object.entries({ lsm: 'rocksdb', btree: 'btree' })) {
  await step(`a value in ${directory} survives a restart`, async () => {
    const flags = `--data /srv/${engine} --engine ${engine}`;
    await withNode(flags, () => sh(`${inDebian} kindred put greeting hello --timeout 60s`));
    assert.ok(existsSync(`data/${engine}/${directory}`));
    await withNode(flags, () => assert.equal(sh(`${inDebian} kindred get greeting --timeout 60s`), 'hello'));
  });
}
endSuite();
