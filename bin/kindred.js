#!/usr/bin/env node
// Runs the compiled code in an installed package, or the sources in a checkout. This file is plain JavaScript so that old versions
// of Node can load it and print a useful error.

const { existsSync } = await import('node:fs');
const sources = new URL('../src/main.ts', import.meta.url);
const isCheckout = existsSync(sources);
if (isCheckout && !existsSync(new URL('../node_modules', import.meta.url))) {
  process.stderr.write('kindred is not installed in this folder yet: run `npm ci` first\n');
  process.exit(1);
}
const needed = [22, 18];
const [major, minor] = process.versions.node.split('.').map(Number);
if (major < needed[0] || (major === needed[0] && minor < needed[1])) {
  // An application's tests may run on an older Node than the server needs. A checkout has its own copy of a newer one.
  const ownNode = new URL(
    `../node_modules/node/bin/node${process.platform === 'win32' ? '.exe' : ''}`,
    import.meta.url,
  );
  if (process.argv[2] === 'test-server' && isCheckout && existsSync(ownNode))
    process.exit(await runWith(ownNode));
  const advice = isCheckout
    ? '`npm ci` installs a newer version in this directory. When it finishes, use `npx kindred`'
    : 'install a newer version from https://nodejs.org, and then reinstall Kindred, because npm omits RocksDB under an older one';
  process.stderr.write(
    `kindred needs Node ${needed.join('.')} or later, but this is Node ${process.versions.node}: ${advice}\n`,
  );
  process.exit(1);
}
if (process.argv[2] !== 'server' && process.argv[2] !== 'dev') {
  // Compiling dominates a short command's run time. The cache holds executable code, so it must not be in the shared temporary directory.
  const { enableCompileCache } = process.getBuiltinModule('node:module');
  enableCompileCache(`${import.meta.dirname}/../node_modules/.cache/compiled`);
} else if (major === 24) {
  // When a process becomes idle, V8 compacts its whole heap in one pause of up to a second, and nodes that were loaded together pause
  // together. This flag delays that by 24 days. It only works if it is set before anything else is loaded. It also makes Node
  // compile its own modules again, which short commands can't afford.
  (await import('node:v8')).setFlagsFromString('--gc-memory-reducer-start-delay-ms=2147483647');
}
await import(isCheckout ? sources.href : new URL('../dist/main.js', import.meta.url).href);

/** Runs the same command line with another Node executable, and returns the exit code. */
async function runWith(node) {
  const { spawn } = await import('node:child_process');
  const { once } = await import('node:events');
  const { fileURLToPath } = await import('node:url');
  const child = spawn(fileURLToPath(node), process.argv.slice(1), { stdio: 'inherit' });
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => child.kill(signal));
  const [code] = await once(child, 'exit');
  return code ?? 1;
}
