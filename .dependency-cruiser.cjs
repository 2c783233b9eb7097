/**
 * Which folder may import which. `docs/internals/architecture.md` draws it; this file makes it true:
 *
 *   main -> cli -> node -> api -> {coordinator, linearizable, replica, membership, repair, reconfiguration, scan} -> {storage, peer-link} -> env -> core
 *
 * Only `api` and `node` know `grpc-server`. Every shell folder may import `config`, `observe` and `layout`, and the ports also `grpc`,
 * `http2` and `tls`.
 *
 * Rules say what the author should do instead. `test/fences` plants a violation of each and expects its name.
 * Two traps: dependency-cruiser reads TypeScript 7 only through @swc/core and otherwise cruises nothing and is
 * content, so `tools/check.ts` counts the modules; and it names Node's built-ins without `node:`, so rules about
 * them go by dependency type.
 */

const services = 'coordinator|linearizable|replica|membership|repair|reconfiguration|scan|watch';

/** Production sources below `path`: tests may import what they test with. */
const sources = (path) => ({ path, pathNot: '[.]test[.]ts$' });

/** Sources outside of the folders named: what the folder under rule must not reach. */
const outside = (folders) => ({ path: '^src/', pathNot: `^src/(${folders})/` });

const packages = ['npm', 'npm-dev', 'npm-optional', 'npm-peer', 'npm-no-pkg', 'npm-unknown'];

module.exports = {
  forbidden: [
    {
      name: 'core-does-no-io',
      severity: 'error',
      comment: 'core decides and does nothing: pass the effect in from the shell',
      from: sources('^src/core/'),
      to: { dependencyTypes: ['core'] },
    },
    {
      name: 'core-imports-no-package',
      severity: 'error',
      comment: 'core imports only itself: pass the function in from the shell, as the ring takes its hash',
      from: sources('^src/core/'),
      to: { dependencyTypes: packages },
    },
    {
      name: 'core-knows-no-shell',
      severity: 'error',
      comment:
        'core imports only itself: declare the interface where it is used, and implement it in the shell',
      from: sources('^src/core/'),
      to: outside('core'),
    },
    {
      name: 'env-stands-on-core',
      severity: 'error',
      comment: 'env is clock, timers, chance, disk and network, and knows nobody who uses them',
      from: sources('^src/env/'),
      to: outside('env|core'),
    },
    {
      name: 'config-stands-on-env',
      severity: 'error',
      comment: 'everybody may import config, so config imports nobody but env and core',
      from: sources('^src/config/'),
      to: outside('config|env|core'),
    },
    {
      name: 'observe-stands-on-env',
      severity: 'error',
      comment: 'everybody may import observe, so observe imports nobody but env and core',
      from: sources('^src/observe/'),
      to: outside('observe|env|core'),
    },
    {
      name: 'storage-stands-on-env',
      severity: 'error',
      comment: 'storage keeps bytes and knows no messages and no services',
      from: sources('^src/storage/'),
      to: outside('storage|config|observe|env|core'),
    },
    {
      name: 'layout-stands-on-config',
      severity: 'error',
      comment:
        'everybody may ask the layout who owns what, so layout imports nobody but config, env and core',
      from: sources('^src/layout/'),
      to: outside('layout|config|env|core'),
    },
    {
      name: 'tls-stands-on-config',
      severity: 'error',
      comment:
        'tls finds out who is at the other end of a connection, and knows nothing of what is said on it',
      from: sources('^src/tls/'),
      to: outside('tls|config|observe|env|core'),
    },
    {
      name: 'access-stands-on-config',
      severity: 'error',
      comment: 'access finds out who calls and what they may do, and knows neither ports nor messages',
      from: sources('^src/access/'),
      to: outside('access|config|observe|env|core'),
    },
    {
      name: 'http2-stands-on-env',
      severity: 'error',
      comment: 'http2 and grpc carry bytes and know neither clients nor nodes: pass in a receiver instead',
      from: sources('^src/(http2|grpc)/'),
      to: outside('http2|grpc|env|core'),
    },
    {
      name: 'grpc-server-stands-on-env',
      severity: 'error',
      comment:
        'port carries messages of clients: what a method does is handed to it by api through an interface',
      from: sources('^src/grpc-server/'),
      to: outside('grpc-server|grpc|http2|tls|gen|config|observe|env|core'),
    },
    {
      name: 'peer-link-stands-on-env',
      severity: 'error',
      comment:
        'peer-link carries messages between nodes: what a call does is handed to it by node/ through an interface',
      from: sources('^src/peer-link/'),
      to: outside('peer-link|grpc|http2|tls|gen|config|observe|env|core'),
    },
    {
      name: 'only-api-and-node-know-the-grpc-server',
      severity: 'error',
      comment:
        'api turns what clients send into the terms of the store: pass on those, not messages of the port',
      from: { path: '^src/', pathNot: '^src/(grpc-server|api|node|cli)/|^src/main[.]ts$|[.]test[.]ts$' },
      to: { path: '^src/grpc-server/' },
    },
    {
      name: 'nobody-below-imports-api',
      severity: 'error',
      comment:
        'api calls the services, never the other way round: declare the interface you need, and let node/ pass it in',
      from: { path: '^src/', pathNot: '^src/(api|node|cli)/|^src/main[.]ts$|[.]test[.]ts$' },
      to: { path: '^src/api/' },
    },
    {
      name: 'gen-stands-alone',
      severity: 'error',
      comment: 'src/gen comes from proto and is not edited',
      from: { path: '^src/gen/' },
      to: outside('gen'),
    },
    {
      name: 'services-do-not-meet',
      severity: 'error',
      comment:
        'node/ introduces the services to each other: declare the interface you need, and let it be passed in',
      from: sources(`^src/(${services})/`),
      to: { path: `^src/(${services})/`, pathNot: '^src/$1/' },
    },
    {
      name: 'hints-know-no-trees',
      severity: 'error',
      comment:
        'hints and comparisons repair independently, so that each covers for the other: node/ introduces them',
      from: sources('^src/repair/hints/'),
      to: { path: '^src/repair/(anti-entropy|tombstones)/' },
    },
    {
      name: 'trees-know-no-hints',
      severity: 'error',
      comment:
        'hints and comparisons repair independently, so that each covers for the other: node/ introduces them',
      from: sources('^src/repair/(anti-entropy|tombstones)/'),
      to: { path: '^src/repair/hints/' },
    },
    {
      name: 'nobody-imports-node',
      severity: 'error',
      comment: 'node/ is the composition root: only the command line builds nodes',
      from: { path: '^src/', pathNot: '^src/(node/|cli/|main[.]ts$)|[.]test[.]ts$' },
      to: { path: '^src/node/' },
    },
    {
      name: 'nobody-imports-cli',
      severity: 'error',
      comment: 'the command line is the outermost layer: move what others need inwards',
      from: { path: '^src/', pathNot: '^src/(cli/|main[.]ts$)|[.]test[.]ts$' },
      to: { path: '^src/(cli/|main[.]ts$)' },
    },
    {
      name: 'sources-import-no-tests',
      severity: 'error',
      comment: 'what ships does not depend on tests, benchmarks or tools',
      from: sources('^src/'),
      to: { path: '^(test|bench|tools|examples)/|[.]test[.]ts$' },
    },
    {
      name: 'sources-import-no-dev-dependency',
      severity: 'error',
      comment: 'what ships must be in "dependencies" of package.json',
      from: sources('^src/'),
      to: { dependencyTypes: ['npm-dev', 'npm-no-pkg', 'npm-unknown'] },
    },
    {
      name: 'no-cycles',
      severity: 'error',
      comment: 'files that need each other are one file, or lack a third that both import',
      from: {},
      to: { circular: true },
    },
    {
      name: 'imports-resolve',
      severity: 'error',
      comment: 'the imported file or package does not exist',
      from: {},
      to: { couldNotResolve: true },
    },
  ],
  options: {
    tsPreCompilationDeps: true,
    tsConfig: { fileName: 'tsconfig.json' },
    doNotFollow: { path: 'node_modules' },
    enhancedResolveOptions: {
      exportsFields: ['exports'],
      conditionNames: ['import', 'node', 'default', 'types'],
    },
  },
};
