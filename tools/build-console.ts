/**
 * Builds the web console into `console/dist`. `npm ci` runs this build, and `npm run build:console` repeats it. The build is skipped
 * if its inputs haven't changed, because `npx kindred` also triggers it.
 */

import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, globSync, readFileSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { brotliCompressSync, constants, gzipSync } from 'node:zlib';

const root = join(import.meta.dirname, '..');
const output = join(root, 'console/dist');
/** This file is outside `console/dist`, so that it is neither served nor packaged. */
const fingerprintFile = join(root, 'console/.built');

const inputs = [
  'console/{index.html,buf.gen.yaml,public/*}',
  'console/src/**/*.{ts,tsx,css}',
  'src/core/merge/*.ts',
  'src/core/{json-scanner,released-messages,shell-words,warning}.ts',
  'proto/kindred/v1/*.proto',
  'package.json',
  'tools/build-console.ts',
];

export async function buildConsole(): Promise<void> {
  const fingerprint = fingerprintOfInputs();
  const isBuilt = existsSync(join(output, 'index.html')) && existsSync(fingerprintFile);
  if (isBuilt && readFileSync(fingerprintFile, 'utf8') === fingerprint) return;
  generateMessages();
  const { build } = await import('vite');
  await build({
    root: join(root, 'console'),
    // Relative URLs keep the console working under a proxy's path prefix.
    base: './',
    configFile: false,
    logLevel: 'warn',
    // Vitest sets NODE_ENV, which would otherwise select React's development build.
    define: { 'process.env.NODE_ENV': '"production"' },
    oxc: { jsx: { development: false } },
    build: {
      // These are the first versions that support light-dark() in CSS.
      target: ['chrome123', 'firefox120', 'safari17.5'],
      // The content security policy doesn't allow data: URLs.
      assetsInlineLimit: 0,
      cssCodeSplit: false,
      license: { fileName: 'licenses.txt' },
      reportCompressedSize: false,
      chunkSizeWarningLimit: 1000,
      // The libraries' "use client" directives matter only for server-side rendering.
      rolldownOptions: { checks: { moduleLevelDirective: false } },
    },
  });
  compress();
  writeFileSync(fingerprintFile, fingerprint);
}

function fingerprintOfInputs(): string {
  const hash = createHash('sha256');
  for (const file of globSync(inputs, { cwd: root, exclude: ['console/src/gen/**'] }).sort()) {
    hash.update(file).update(readFileSync(join(root, file)));
  }
  return hash.digest('hex');
}

function generateMessages(): void {
  // Windows can't start the files in node_modules/.bin without a shell.
  const buf = join(root, 'node_modules/@bufbuild/buf/bin/buf');
  const path = [dirname(process.execPath), process.env['PATH'] ?? ''].join(delimiter);
  const args = ['generate', '--template', 'console/buf.gen.yaml', '--path', 'proto/kindred/v1'];
  execFileSync(process.execPath, [buf, ...args], {
    cwd: root,
    stdio: 'inherit',
    env: { ...process.env, PATH: path },
  });
}

/** Compresses the files in advance, so that nodes spend no CPU time on it. */
function compress(): void {
  for (const name of globSync('assets/*.{js,css}', { cwd: output })) {
    const file = join(output, name);
    const content = readFileSync(file);
    const params = { [constants.BROTLI_PARAM_QUALITY]: 9 };
    writeFileSync(`${file}.br`, brotliCompressSync(content, { params }));
    writeFileSync(`${file}.gz`, gzipSync(content, { level: 9 }));
  }
}

if (import.meta.main) await buildConsole();
