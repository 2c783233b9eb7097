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
import { keepOwnMapEntries } from './own-map-entries.ts';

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

/** Makes the generated code faster without changing what it does. */
function speedUp(folder: string): void {
  for (const name of readdirSync(folder, { recursive: true, encoding: 'utf8' })) {
    if (!name.endsWith('.ts')) continue;
    const text = readFileSync(join(folder, name), 'utf8');
    writeFileSync(join(folder, name), withoutBigIntegers(name, withSharedEmptyBytes(name, text)));
  }
}

/**
 * Shares one empty array, which is safe because it can't be modified. ts-proto otherwise allocates one for every `bytes` field
 * before decoding, and a write between nodes has a dozen such fields.
 */
function withSharedEmptyBytes(name: string, text: string): string {
  const empty = 'new Uint8Array(0)';
  return text.includes(empty)
    ? declared(name, text.replaceAll(empty, 'noBytes'), `const noBytes = ${empty};`)
    : text;
}

/** ts-proto converts every 64-bit field through a bigint, and then through a string. The response to a get has eight such fields. */
function withoutBigIntegers(name: string, text: string): string {
  let faster = text.replace('globalThis.Number(int64.toString())', 'globalThis.Number(int64)');
  for (const [type, write] of [
    ['fixed64', 'writer.fixed32(value >>> 0).fixed32(Math.floor(value / 2 ** 32))'],
    ['uint64', 'value < 2 ** 32 ? writer.uint32(value) : writer.uint64(value)'],
    ['int64', 'value < 2 ** 32 ? writer.uint32(value) : writer.int64(value)'],
  ] as const) {
    const field = new RegExp(`(writer\\.uint32\\(\\d+\\))\\.${type}\\(`, 'g');
    if (!field.test(faster)) continue;
    const helper = `function write_${type}(writer: BinaryWriter, value: number | string): BinaryWriter {
  if (typeof value !== "number" || !Number.isSafeInteger(value) || value < 0) return writer.${type}(value);
  return ${write};
}`;
    faster = declared(name, faster.replace(field, `write_${type}($1, `), helper);
  }
  return faster;
}

function declared(name: string, text: string, declaration: string): string {
  const firstExport = /^export const protobufPackage = /m;
  if (!firstExport.test(text)) throw new Error(`${name}: ts-proto generated an unexpected file header`);
  return text.replace(firstExport, `${declaration}\n\n$&`);
}

const scratch = mkdtempSync(join(tmpdir(), 'kindred-generate-'));
try {
  buf('generate', '--output', scratch);
  const generated = join(scratch, 'src/gen');
  speedUp(generated);
  keepOwnMapEntries(generated);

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
