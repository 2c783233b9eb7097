/**
 * Blocks real time, randomness and I/O during a simulation, because one stray `Date.now()` would cause nondeterminism that is very
 * hard to find. Node's I/O modules use an allowlist, so functions added in later versions are blocked too.
 *
 * The guard can't block references captured earlier (`const { now } = Date`). Two other checks catch those: `realWork` looks for
 * pending real work, and running a seed twice must give the same hash.
 */

import { createRequire, syncBuiltinESMExports } from 'node:module';

const require = createRequire(import.meta.url);

// Node creates these streams lazily. Create them up front, because that uses blocked fs functions and adds a pipe that `realWork`
// would report.
void process.stdout;
void process.stderr;

/** The Node modules to block, each with a pattern for its allowed functions. */
const reachingModules: Readonly<Record<string, RegExp | undefined>> = {
  fs: undefined,
  'fs/promises': undefined,
  child_process: undefined,
  worker_threads: undefined,
  // These only read their argument.
  net: /^isIP/,
  tls: undefined,
  dgram: undefined,
  dns: undefined,
  'dns/promises': undefined,
  http: undefined,
  https: undefined,
  http2: undefined,
  os: undefined,
  timers: /^clear/,
  'timers/promises': undefined,
  perf_hooks: undefined,
  // Used for IPC with the test runner and for coverage.
  v8: /^(serialize|deserialize|(Default)?(S|Des)erializer|(take|stop)Coverage)$/,
  // Allow pure computation, but not key generation or thread pool work. getRandomValues delegates to the global crypto object,
  // where it is blocked.
  crypto: /^(createHash|createHmac|hash|timingSafeEqual|getRandomValues)$/,
  zlib: /^crc32$|Sync$/,
};

type Reaching = readonly [target: object, label: string, names: readonly string[]];

/** Lists the other properties that expose the time, the machine or the garbage collector. */
function reachingProperties(): readonly Reaching[] {
  const webCrypto = Object.getPrototypeOf(crypto) as object;
  const performancePrototype = Object.getPrototypeOf(performance) as object;
  const subtleCrypto = Object.getPrototypeOf(crypto.subtle) as object;
  const { scheduler } = require('node:timers/promises') as { scheduler: object };
  return [
    [
      globalThis,
      'globalThis',
      [
        ...['setTimeout', 'setInterval', 'setImmediate', 'MessageChannel', 'BroadcastChannel'],
        ...['fetch', 'WebSocket', 'EventSource', 'CompressionStream', 'DecompressionStream'],
        ...['PerformanceObserver', 'WeakRef', 'FinalizationRegistry', 'gc'],
      ],
    ],
    [Math, 'Math', ['random']],
    [Atomics, 'Atomics', ['wait', 'waitAsync']],
    [AbortSignal, 'AbortSignal', ['timeout']],
    [Event.prototype, 'Event', ['timeStamp']],
    [WeakRef.prototype, 'WeakRef', ['deref', 'constructor']],
    [FinalizationRegistry.prototype, 'FinalizationRegistry', ['register', 'constructor']],
    // It defaults to the current time and the machine's time zone.
    [Intl, 'Intl', ['DateTimeFormat']],
    [Intl.DateTimeFormat.prototype, 'Intl.DateTimeFormat', ['format', 'formatToParts', 'constructor']],
    [performancePrototype, 'performance', methodsOf(performancePrototype)],
    [webCrypto, 'crypto', ['getRandomValues', 'randomUUID']],
    [subtleCrypto, 'crypto.subtle', methodsOf(subtleCrypto)],
    [scheduler, 'scheduler', ['wait', 'yield']],
    // A new context has its own Date.
    [
      require('node:vm') as object,
      'vm',
      ['createContext', 'runInContext', 'runInNewContext', 'measureMemory'],
    ],
    [
      process,
      'process',
      [
        ...['uptime', 'hrtime', 'memoryUsage', 'cpuUsage', 'threadCpuUsage', 'resourceUsage'],
        ...['availableMemory', 'constrainedMemory', 'loadEnvFile', 'binding', '_linkedBinding', 'dlopen'],
      ],
    ],
  ];
}

function methodsOf(prototype: object): readonly string[] {
  return Object.getOwnPropertyNames(prototype).filter((name) => name !== 'constructor');
}

/** A property and its replacement while the guard is active. */
interface Fence {
  readonly target: object;
  readonly name: string;
  readonly forbidden: PropertyDescriptor;
}

let fences: readonly Fence[] | undefined;
let isStanding = false;

/** Calls `run` with real time, randomness and I/O blocked. Guards can't be nested. */
export async function guarded<T>(run: () => Promise<T>): Promise<T> {
  const restore = stand();
  try {
    return await run();
  } finally {
    restore();
  }
}

function stand(): () => void {
  if (isStanding) throw new Error('only one simulation at a time can run in a process');
  fences ??= buildFences();
  const standing = fences;
  const before = standing.map(({ target, name }) => Object.getOwnPropertyDescriptor(target, name));
  for (const { target, name, forbidden } of standing) Object.defineProperty(target, name, forbidden);
  syncBuiltinESMExports();
  isStanding = true;
  return () => {
    isStanding = false;
    for (const [index, { target, name }] of standing.entries()) {
      const descriptor = before[index];
      // Deleting the override exposes the inherited property again.
      if (descriptor === undefined) Reflect.deleteProperty(target, name);
      else Object.defineProperty(target, name, descriptor);
    }
    syncBuiltinESMExports();
  };
}

/** Builds about 400 replacements. They are cached, because the guard is installed for every seed. */
function buildFences(): readonly Fence[] {
  const built: Fence[] = [];
  for (const [module, harmless] of Object.entries(reachingModules)) {
    const exports = require(`node:${module}`) as Record<string, unknown>;
    for (const [name, value] of Object.entries(exports)) {
      if (typeof value !== 'function' || harmless?.test(name)) continue;
      built.push({ target: exports, name, forbidden: inPlaceOf(value, `${module}.${name}`) });
    }
  }
  for (const [target, label, names] of reachingProperties()) {
    for (const name of names) {
      // Some are missing in older Node versions.
      if (!(name in target)) continue;
      const isPrototype = Object.hasOwn(target, 'constructor');
      const getter = isPrototype ? Object.getOwnPropertyDescriptor(target, name)?.get : undefined;
      const path = `${label}.${name}`;
      const forbidden =
        getter === undefined
          ? inPlaceOf((target as Record<string, unknown>)[name] as Callable, path)
          : { get: forbid(getter, path), configurable: true };
      built.push({ target, name, forbidden });
    }
  }
  const date = { value: timelessDate(Date), configurable: true, writable: true };
  built.push({ target: globalThis, name: 'Date', forbidden: date });
  built.push({ target: Date.prototype, name: 'constructor', forbidden: date });
  return built;
}

// biome-ignore lint/complexity/noBannedTypes: this covers both functions and constructors.
type Callable = Function;

function inPlaceOf(value: Callable, label: string): PropertyDescriptor {
  return { value: forbid(value, label), configurable: true, writable: true };
}

/**
 * Wraps a function and its members (such as `hrtime.bigint`) to throw while the guard is active. The wrapper works normally
 * afterward, because modules loaded during a simulation may keep it.
 */
function forbid<F extends Callable>(value: F, label: string): F {
  const reject = (): void => {
    if (!isStanding) return;
    throw new Error(
      `${label}() was called inside a simulation: use Env for time, randomness, disk and network`,
    );
  };
  return new Proxy(value, {
    apply: (target, self, args) => {
      reject();
      return Reflect.apply(target, self, args) as unknown;
    },
    construct: (target, args, newTarget) => {
      reject();
      return Reflect.construct(target, args, newTarget) as object;
    },
    get: (target, name) => {
      const property = Reflect.get(target, name) as unknown;
      if (typeof property !== 'function' || !Object.hasOwn(target, name)) return property;
      return forbid(property, `${label}.${String(name)}`);
    },
  });
}

/** Returns a Date that converts timestamps but can't read the current time. */
function timelessDate(RealDate: DateConstructor): DateConstructor {
  const reject = (): void => {
    if (!isStanding) return;
    throw new Error('the time was read from Date inside a simulation: use Env.clock');
  };
  return new Proxy(RealDate, {
    construct: (target, args: unknown[], newTarget) => {
      if (args.length === 0) reject();
      return Reflect.construct(target, args, newTarget) as object;
    },
    apply: (target) => {
      reject();
      return target();
    },
    get: (target, name) => (name === 'now' ? forbid(target.now, 'Date.now') : Reflect.get(target, name)),
  });
}

/** The kinds of resources that the scheduler itself uses. */
const harmless = new Set(['Immediate']);

/** Returns the real timers, file operations and sockets started since `before`. Timers that called `unref` are not detected. */
export function realWork(before: readonly string[]): readonly string[] {
  const left = [...before];
  return process.getActiveResourcesInfo().filter((resource) => {
    if (harmless.has(resource)) return false;
    const index = left.indexOf(resource);
    if (index < 0) return true;
    left.splice(index, 1);
    return false;
  });
}
