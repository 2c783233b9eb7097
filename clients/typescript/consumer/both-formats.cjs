// Loads every entry point with both `require` and `import`, and then runs the README's first example.
const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const { readFileSync } = require('node:fs');
const { exports: entryPoints } = require('kindred-db-client/package.json');
const { startTestServer } = require('kindred-db-client/test-server');

async function main() {
  for (const path of Object.keys(entryPoints).filter((path) => !/package|stubs/.test(path))) {
    const name = `kindred-db-client${path.slice(1)}`;
    const [required, imported] = [require(name), await import(name)];
    assert.notDeepEqual(Object.keys(required), [], name);
    // Identical classes mean that `instanceof` works across the two formats.
    for (const key of Object.keys(required)) assert.equal(imported[key], required[key], `${key} in ${name}`);
  }
  require('./types.cjs');
  await import('./types.mjs');

  const server = await startTestServer({ timeoutMs: 60_000 });
  try {
    // This call loads the WebAssembly hash function, which has a separate CommonJS build.
    await server.client.locate('default', 'key');
    const example = readFileSync('readme.mjs', 'utf8').replaceAll(
      /(127\.0\.0\.1|localhost):740\d/g,
      server.endpoint,
    );
    assert.match(example, /kindred-db-client/);
    execFileSync(process.execPath, ['--input-type=module', '--eval', example], {
      env: { ...process.env, KINDRED_ENDPOINT: server.endpoint },
      stdio: 'inherit',
    });
  } finally {
    await server.stop();
  }
}

main().catch((error) => {
  console.error(error);
  process.exitCode = 1;
});
