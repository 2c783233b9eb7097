/**
 * Enforces the layers in `docs/internals/architecture.md`. A top folder of `src` may import only the folders below it in `layers`.
 * The other rules forbid some of the imports that this order would allow. For example, every `core` folder must be pure.
 *
 * Each rule's comment explains how to fix a violation, and `test/fences` plants a violation of each rule. dependency-cruiser
 * has two pitfalls. Without @swc/core it can't parse TypeScript 7 and silently passes, so `tools/check.ts` counts the
 * modules. It also reports Node's built-ins without `node:`, so rules match them by dependency type.
 */

/** The top folders of `src`, from top to bottom. */
const layers = [
  ...['main.ts', 'cli'],
  ...['dev', 'importer', 'backup', 'load', 'lock', 'supervisor', 'server', 'toolkit'],
  ...['node', 'http-api'],
  ...['history', 'transfer', 'admin', 'watch', 'scan', 'transaction', 'key-value'],
  ...['reconfiguration', 'linearizable', 'repair', 'coordinator', 'replica', 'membership'],
  ...['access', 'context'],
  ...['grpc-server', 'storage', 'peer-link', 'http2', 'tls'],
  ...['previous-release', 'gen', 'observe', 'config', 'env', 'core'],
];

/** The features that run in the background or between nodes. */
const services =
  '^src/(watch|scan|transaction|reconfiguration|linearizable|repair|coordinator|replica|membership)/';

const core = '^src/(core|[^/]+/core)/';
/** The features that consist of RPC handlers, and the `api` folders of the others. */
const handlers = '^src/(key-value|admin|history|transfer|[^/]+/api)/';
/** Each feature has one builder, which may also construct the feature's RPC handlers. */
const builders = '^src/[^/]+/build-[^/]+[.]ts$';
const tests = '[.]test[.]ts$';

/** Matches the non-test sources under `path`. Tests may import anything that they need. */
const sources = (path) => ({ path, pathNot: tests });

/** Matches the sources outside the given folders and the `core` folders. */
const outside = (folders) => ({ path: '^src/', pathNot: [`^src/(${folders})/`, core] });

/** Matches everything in the given layers. */
const inside = (folders) => `^src/(${folders.join('|')})(/|$)`;

const packages = ['npm', 'npm-dev', 'npm-optional', 'npm-peer', 'npm-no-pkg', 'npm-unknown'];

module.exports = {
  forbidden: [
    ...layers.slice(1).map((layer, at) => ({
      name: 'layers-keep-their-order',
      severity: 'error',
      comment: `${layer} may import only the layers below it: move the shared code down, or take a callback and let node/ pass it in`,
      from: sources(inside([layer])),
      to: { path: inside(layers.slice(0, at + 1)) },
    })),
    {
      name: 'every-folder-has-a-layer',
      severity: 'error',
      comment:
        'add the new folder to the layers in .dependency-cruiser.cjs and docs/internals/architecture.md',
      from: sources('^src/'),
      to: { path: '^src/', pathNot: inside(layers) },
    },
    {
      name: 'core-does-no-io',
      severity: 'error',
      comment: 'core performs no I/O: pass the effect in from the shell',
      from: sources(core),
      to: { dependencyTypes: ['core'] },
    },
    {
      name: 'core-imports-no-package',
      severity: 'error',
      comment: 'core cannot import packages: pass the function in from the shell, like the hash of the ring',
      from: sources(core),
      to: { dependencyTypes: packages },
    },
    {
      name: 'core-knows-no-shell',
      severity: 'error',
      comment: 'core cannot import the shell: declare an interface in core, and implement it in the shell',
      from: sources(core),
      to: outside('core'),
    },
    {
      name: 'observe-stands-on-env',
      severity: 'error',
      comment: 'observe gets its settings as arguments, and may import only env and core',
      from: sources('^src/observe/'),
      to: outside('observe|env|core'),
    },
    {
      name: 'storage-stands-on-env',
      severity: 'error',
      comment: 'storage handles bytes, and cannot import messages or services',
      from: sources('^src/storage/'),
      to: outside('storage|previous-release|config|observe|env|core'),
    },
    {
      name: 'tls-stands-on-config',
      severity: 'error',
      comment: 'tls authenticates connections, and cannot import the protocols that run over them',
      from: sources('^src/tls/'),
      to: outside('tls|config|observe|env|core'),
    },
    {
      name: 'access-stands-on-config',
      severity: 'error',
      comment: 'access authenticates and authorizes callers, and cannot import ports or messages',
      from: sources('^src/access/'),
      to: outside('access|context|config|observe|env|core'),
    },
    {
      name: 'context-knows-no-feature',
      severity: 'error',
      comment: 'every feature imports the context, so it cannot hold a feature: pass that to the builder',
      from: sources('^src/context/'),
      to: outside('context|storage|grpc-server|config|observe|env|core'),
    },
    {
      name: 'http2-stands-on-env',
      severity: 'error',
      comment: 'http2 only transports bytes, and cannot import client or node code: pass in a receiver',
      from: sources('^src/http2/'),
      to: outside('http2|env|core'),
    },
    {
      name: 'grpc-server-stands-on-env',
      severity: 'error',
      comment:
        'grpc-server only transports client messages: features supply the handlers through an interface',
      from: sources('^src/grpc-server/'),
      to: outside('grpc-server|http2|tls|gen|config|observe|env|core'),
    },
    {
      name: 'http-api-only-translates',
      severity: 'error',
      comment:
        'http-api only translates HTTP requests: call an RPC through rpc.ts instead of importing a service',
      from: sources('^src/http-api/'),
      to: outside('http-api|grpc-server|http2|gen|config|observe|env|core'),
    },
    {
      name: 'http-api-loads-on-demand',
      severity: 'error',
      comment: 'a node must not load the HTTP libraries unless http.api is on: use import()',
      from: { path: '^src/', pathNot: '^src/(http-api|dev)/|[.]test[.]ts$' },
      to: { path: '^src/http-api/', dependencyTypesNot: ['dynamic-import'] },
    },
    {
      name: 'peer-link-stands-on-env',
      severity: 'error',
      comment:
        'peer-link only transports messages between nodes: node/ supplies the handlers through an interface',
      from: sources('^src/peer-link/'),
      to: outside('peer-link|http2|tls|previous-release|gen|config|observe|env|core'),
    },
    {
      name: 'services-know-no-grpc-server',
      severity: 'error',
      comment:
        'RPC handlers convert client messages to internal types: pass those types on, not the messages',
      from: { path: services, pathNot: [handlers, builders, tests] },
      to: { path: '^src/grpc-server/' },
    },
    {
      name: 'services-know-no-handlers',
      severity: 'error',
      comment: 'RPC handlers call the services, not the reverse: take a callback, and let node/ pass it in',
      from: { path: services, pathNot: [handlers, builders, tests] },
      to: { path: handlers, pathNot: core },
    },
    {
      name: 'gen-stands-alone',
      severity: 'error',
      comment: 'src/gen is generated from proto/ and must not be edited',
      from: { path: '^src/gen/' },
      to: { path: '^src/', pathNot: '^src/gen/' },
    },
    {
      name: 'hints-know-no-trees',
      severity: 'error',
      comment:
        'hints and anti-entropy must stay independent, so that each backs up the other: wire them in node/',
      from: sources('^src/repair/hints/'),
      to: { path: '^src/repair/(anti-entropy|tombstones)/' },
    },
    {
      name: 'trees-know-no-hints',
      severity: 'error',
      comment:
        'hints and anti-entropy must stay independent, so that each backs up the other: wire them in node/',
      from: sources('^src/repair/(anti-entropy|tombstones)/'),
      to: { path: '^src/repair/hints/' },
    },
    {
      name: 'nobody-imports-node',
      severity: 'error',
      comment:
        'node/ is the composition root: only the CLI, the server and the development cluster may create nodes',
      from: { path: '^src/', pathNot: ['^src/(node/|cli/|server/|dev/|main[.]ts$)', tests] },
      to: { path: '^src/node/' },
    },
    {
      name: 'sources-import-no-tests',
      severity: 'error',
      comment: 'production code cannot import tests, benchmarks or tools',
      from: sources('^src/'),
      to: { path: '^(test|bench|tools|examples)/|[.]test[.]ts$' },
    },
    {
      name: 'sources-import-no-dev-dependency',
      severity: 'error',
      comment: 'packages that production code imports must be in "dependencies" in package.json',
      from: sources('^src/'),
      to: { dependencyTypes: ['npm-dev', 'npm-no-pkg', 'npm-unknown'] },
    },
    {
      name: 'no-cycles',
      severity: 'error',
      comment: 'circular import: merge the files, or move the shared code to a third file',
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
