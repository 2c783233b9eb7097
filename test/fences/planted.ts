/**
 * A small valid source tree that uses this repository's configuration, and in which tests plant violations. It is separate from the
 * real tree, so that it stays small and violations can't hide among real files.
 */
import { cp, mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { root } from '../../tools/command.ts';

/** File contents, keyed by path from the root of the tree. */
export type Sources = Readonly<Record<string, string>>;

const configuration = [
  '.dependency-cruiser.cjs',
  'biome.json',
  'package.json',
  'tools/no-ambient.grit',
  'tsconfig.json',
  'src/core/tsconfig.json',
];

/** Files in many layers, with imports that the rules allow. */
export const lawful: Sources = {
  'src/core/clock.ts': `export const start: number = 0;\n`,
  'src/core/tally.ts': `import { start } from './clock.ts';\n\nexport const tally: number = start + 1;\n`,
  'src/core/tally.test.ts': `import { expect, test } from 'vitest';
import { tally } from './tally.ts';

test('counts', () => expect(tally).toBe(1));
`,
  'src/env/env.ts': `import { start } from '../core/clock.ts';

export function now(): number {
  return start + Date.now() * Math.random();
}
`,
  'src/config/config.ts': `import { z } from 'zod';\nimport { now } from '../env/env.ts';\n\nexport const config: unknown = [z, now];\n`,
  'src/observe/log.ts': `import { now } from '../env/env.ts';\n\nexport const log: unknown = now;\n`,
  'src/gen/kv.ts': `export const service: number = 1;\n`,
  'src/storage/engine.ts': `import { open } from 'node:fs';
import { config } from '../config/config.ts';
import { log } from '../observe/log.ts';

export const engine: unknown = [open, config, log];
`,
  'src/tls/gate.ts': `import { config } from '../config/config.ts';\nimport { log } from '../observe/log.ts';\n\nexport const gate: unknown = [config, log];\n`,
  'src/grpc-server/server.ts': `import { config } from '../config/config.ts';
import { service } from '../gen/kv.ts';
import { gate } from '../tls/gate.ts';

export const server: unknown = [config, service, gate];
`,
  'src/http-api/routes.ts': `import { server } from '../grpc-server/server.ts';\n\nexport const routes: unknown = server;\n`,
  'src/node/wire-http.ts': `export const http: Promise<unknown> = import('../http-api/routes.ts');\n`,
  'src/peer-link/link.ts': `import { service } from '../gen/kv.ts';\n\nexport const link: unknown = service;\n`,
  'src/coordinator/reader.ts': `import { config } from '../config/config.ts';
import { tally } from '../core/tally.ts';
import { link } from '../peer-link/link.ts';

export async function read(): Promise<unknown> {
  return [config, tally, link];
}
`,
  'src/replica/replica.ts': `import { engine } from '../storage/engine.ts';\n\nexport const replica: unknown = engine;\n`,
  'src/membership/gossip.ts': `import { now } from '../env/env.ts';\n\nexport const gossip: unknown = now;\n`,
  'src/repair/hints/hints.ts': `import { engine } from '../../storage/engine.ts';\n\nexport const hints: unknown = engine;\n`,
  'src/repair/anti-entropy/trees.ts': `import { engine } from '../../storage/engine.ts';\n\nexport const trees: unknown = engine;\n`,
  'src/repair/tombstones/judge.ts': `import { trees } from '../anti-entropy/trees.ts';\n\nexport const judge: unknown = trees;\n`,
  'src/key-value/get.ts': `import { read } from '../coordinator/reader.ts';
import { server } from '../grpc-server/server.ts';

export const get: unknown = [read, server];
`,
  'src/watch/core/log.ts': `import { tally } from '../../core/tally.ts';\n\nexport const log: number = tally;\n`,
  'src/watch/feed.ts': `import { replica } from '../replica/replica.ts';\nimport { log } from './core/log.ts';\n\nexport const feed: unknown = [replica, log];\n`,
  'src/watch/api/service.ts': `import { server } from '../../grpc-server/server.ts';\nimport { feed } from '../feed.ts';\n\nexport const service: unknown = [server, feed];\n`,
  'src/node/node.ts': `import { get } from '../key-value/get.ts';
import { replica } from '../replica/replica.ts';

export const node: unknown = [get, replica];
`,
  'src/cli/commands/serve.ts': `import { node } from '../../node/node.ts';\n\nexport const serve: unknown = [node, Date.now()];\n`,
  'src/main.ts': `import { serve } from './cli/commands/serve.ts';\n\nexport const main: unknown = serve;\n`,
};

/** Writes `sources` and the configuration to a temporary folder, which is removed on disposal. */
export async function plant(sources: Sources): Promise<AsyncDisposable & { readonly folder: string }> {
  const folder = await mkdtemp(join(tmpdir(), 'kindred-fences-'));
  for (const [path, text] of Object.entries(sources)) {
    await mkdir(dirname(join(folder, path)), { recursive: true });
    await writeFile(join(folder, path), text);
  }
  for (const path of configuration) await cp(join(root, path), join(folder, path));
  await symlink(join(root, 'node_modules'), join(folder, 'node_modules'), 'dir');
  // biome.json reads the ignore file.
  await writeFile(join(folder, '.gitignore'), 'node_modules\n');
  return { folder, [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }) };
}
