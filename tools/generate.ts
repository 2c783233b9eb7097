/**
 * Generates src/gen from proto/ without network access: TypeScript for every message and service (buf with ts-proto, see
 * buf.gen.yaml), and the descriptors for server reflection.
 *
 *     node tools/generate.ts [directory]
 *
 * The directory (default: src/gen) is emptied first. Pass a different one to compare its output with src/gen.
 */

import { execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const output = resolve(process.argv[2] ?? join(root, 'src/gen'));
const binaries = join(root, 'node_modules/.bin');

/** Runs buf in the repository, using the current Node binary. */
function buf(...args: string[]): void {
  const path = [binaries, dirname(process.execPath), process.env['PATH'] ?? ''].join(delimiter);
  execFileSync(join(binaries, 'buf'), args, {
    cwd: root,
    stdio: 'inherit',
    env: { ...process.env, PATH: path },
  });
}

/** Embeds the descriptors in a module, so that they survive bundling and copying. */
function descriptorModule(descriptorSet: Uint8Array): string {
  const lines =
    Buffer.from(descriptorSet)
      .toString('base64')
      .match(/.{1,100}/g) ?? [];
  return `// Made by tools/generate.ts from proto/kindred/v1 and proto/grpc/health/v1. Do not edit.

/** An encoded google.protobuf.FileDescriptorSet: the client API, health and all they import, for server reflection. */
export const descriptors: Uint8Array = Buffer.from(
  \`
${lines.join('\n')}
\`,
  'base64',
);
`;
}

/**
 * Shares one empty array, which is safe because it can't be modified. ts-proto otherwise allocates one for every `bytes` field
 * before decoding, and a write between nodes has a dozen such fields.
 */
function shareEmptyBytes(folder: string): void {
  const empty = 'new Uint8Array(0)';
  const firstExport = /^export const protobufPackage = /m;
  for (const name of readdirSync(folder, { recursive: true, encoding: 'utf8' })) {
    const text = name.endsWith('.ts') ? readFileSync(join(folder, name), 'utf8') : '';
    if (!text.includes(empty)) continue;
    if (!firstExport.test(text)) throw new Error(`${name}: ts-proto generated an unexpected file header`);
    const shared = text.replaceAll(empty, 'noBytes').replace(firstExport, `const noBytes = ${empty};\n\n$&`);
    writeFileSync(join(folder, name), shared);
  }
}

const scratch = mkdtempSync(join(tmpdir(), 'kindred-generate-'));
try {
  // A package provides the health service, so its proto file is used only for reflection.
  buf('generate', '--exclude-path', 'proto/grpc', '--output', scratch);
  const generated = join(scratch, 'src/gen');
  shareEmptyBytes(generated);

  // Include only the client API, not the peer protocol. Keep the comments, so that grpcurl can show them.
  const set = join(scratch, 'descriptors.binpb');
  const paths = ['--path', 'proto/kindred/v1', '--path', 'proto/grpc/health/v1'];
  buf('build', ...paths, '--as-file-descriptor-set', '--output', set);
  writeFileSync(join(generated, 'descriptors.ts'), descriptorModule(readFileSync(set)));

  rmSync(output, { recursive: true, force: true });
  cpSync(generated, output, { recursive: true });
} finally {
  rmSync(scratch, { recursive: true, force: true });
}
