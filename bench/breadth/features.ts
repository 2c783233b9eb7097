/** The features that `bench breadth` times: what each call needs, what it must return and leave behind, and its baseline. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Call, CallName } from '../calls/call.ts';
import { byBytes, byKeys, byMembers, type Input, type Sizes, smallBytes, valueBytesMax } from './inputs.ts';

type PlainName = 'get' | 'put' | 'get-many' | 'put-many';
type Arguments = Pick<Call, 'number' | 'bytes'>;

/** Makes an untimed call under the prefix of the measured one, or in a folder of that prefix. */
export type Run = (name: CallName, given?: Arguments, folder?: string) => Promise<number>;

/** Stores what a call needs. If it returns a number, that becomes the call's NUMBER. */
export type Prepare = (run: Run, input: Input) => Promise<number | undefined>;

export interface Feature {
  readonly call: CallName;
  readonly sizes: Sizes;
  /** By default, a feature runs in each of the chosen bucket types. */
  readonly bucket?: 'default' | 'linearizable' | 'history';
  readonly prepare?: Prepare;
  /** Calls that change nothing share the keys that `prepare` has stored once. All others get a new prefix each time. */
  readonly isRead?: true;
  readonly given?: (input: Input) => Arguments;
  readonly result: (input: Input) => number;
  /** A call that proves that the write took effect, and its result. */
  readonly after?: readonly [CallName, (input: Input) => number];
  /** The store that has the same feature. */
  readonly peer?: 'etcd' | 'valkey';
  /** The plain call that moves the same bytes. It is the baseline if the peer isn't installed, or there is none. */
  readonly plain: (input: Input) => readonly [feature: PlainName, input: Input];
}

export const historyEntries = 20;
const folders = 20;

const none = (): number => 0;
const one = (): number => 1;
const countOf = ({ count }: Input): number => count;
const totalOf = ({ count, bytes }: Input): number => count * bytes;
/** A value that replaces another one is a byte shorter, so that a check can tell them apart. */
const shorter = ({ bytes }: Input): number => bytes - 1;
const written = (input: Input): Arguments => ({ number: input.count, bytes: totalOf(input) });

const fill: Prepare = async (run, input) => {
  await run('fill', written(input));
  return undefined;
};

const fillFolders: Prepare = async (run, { count, bytes }) => {
  for (let folder = 0; folder < folders; folder++)
    await run('fill', written({ count: Math.floor((count + folder) / folders), bytes }), `${folder}/`);
  return undefined;
};

/** Returns the revision of the first of `count` versions. The later ones are a byte shorter. */
const writeVersions: Prepare = async (run, input) => {
  await run('put', { bytes: input.bytes });
  const revision = await run('revision');
  for (let version = 1; version < input.count; version++) await run('put', { bytes: shorter(input) });
  return revision;
};

/** Overwrites the keys, and returns a time between the two writes. */
const fillTwice: Prepare = async (run, input) => {
  await fill(run, input);
  // The time has to differ from that of every write by a whole millisecond.
  const timeMs = await sleep(2).then(Date.now);
  await sleep(2);
  await fill(run, { ...input, bytes: shorter(input) });
  return timeMs;
};

function calling(name: CallName): Prepare {
  return (run, { count }) => run(name, { number: count }).then(() => undefined);
}

const oneValue = byBytes(1, valueBytesMax);
const largeValues = byBytes(20, valueBytesMax, 'keys');
const fixed: Sizes = { small: { count: 1, bytes: 0 } };
const manyKeys = byKeys(20, 10_000);
/** A history keeps about 1 MiB. */
const twoVersions = byBytes(2, 500_000, 'versions', 500_000);

/** One value with all the bytes of the input. A member or a field counts as eight bytes. */
function plainOne(name: 'get' | 'put'): Feature['plain'] {
  return ({ count, bytes }) => [name, { count: 1, bytes: count * (bytes || 8) }];
}

const read = { sizes: oneValue, prepare: fill, isRead: true, peer: 'etcd', plain: plainOne('get') } as const;
const write = { sizes: oneValue, result: one, peer: 'etcd', plain: plainOne('put') } as const;
const create = { ...write, given: ({ bytes }: Input) => ({ bytes }), after: ['get', totalOf] } as const;
const replace = {
  ...write,
  prepare: fill,
  given: (input: Input) => ({ bytes: shorter(input) }),
  after: ['get', shorter],
} as const;
const remove = { ...write, prepare: fill, after: ['count', none] } as const;
const readMany = {
  ...read,
  sizes: manyKeys,
  given: ({ count }: Input) => ({ number: count }),
  result: totalOf,
  plain: (input: Input) => ['get-many', input] as const,
} as const;
const writeMany = {
  ...write,
  sizes: manyKeys,
  given: written,
  result: countOf,
  after: ['list', totalOf],
  plain: (input: Input) => ['put-many', input] as const,
} as const;
const removeMany = { ...writeMany, prepare: fill, given: readMany.given, after: ['count', none] } as const;
const listing = {
  ...read,
  sizes: byKeys(20, 100_000),
  prepare: fillFolders,
  result: countOf,
  plain: readMany.plain,
} as const;
const crdt = { bucket: 'default', peer: 'valkey', plain: plainOne('put') } as const;
const lease = { ...writeMany, call: 'lock', bucket: 'linearizable', after: ['count', none] } as const;

export const features: Readonly<Record<PlainName, Feature> & Record<string, Feature>> = {
  get: { ...read, call: 'get', result: totalOf },
  has: { ...read, call: 'has', result: one },
  put: { ...create, call: 'put' },
  overwrite: { ...replace, call: 'put' },
  update: { ...replace, call: 'update' },
  delete: { ...remove, call: 'delete' },
  take: { ...remove, call: 'take', result: totalOf },
  touch: { ...write, call: 'touch', prepare: fill, after: ['expires', one] },
  'get-many': { ...readMany, call: 'get-many' },
  'put-many': { ...writeMany, call: 'put-many' },
  'delete-many': { ...removeMany, call: 'delete-many' },
  pipeline: { ...writeMany, call: 'pipeline' },
  'put-if-absent': { ...create, call: 'put-if-absent', bucket: 'linearizable' },
  'compare-and-set': { ...replace, call: 'compare-and-set', bucket: 'linearizable', prepare: writeVersions },
  counter: { ...crdt, call: 'add', sizes: fixed, prepare: calling('add'), result: () => 2 },
  map: {
    ...crdt,
    call: 'add-field',
    sizes: byMembers('fields'),
    prepare: calling('fill-fields'),
    result: () => 2,
  },
  'set-add': {
    ...crdt,
    call: 'add-members',
    sizes: byMembers('members'),
    prepare: calling('add-members'),
    given: () => ({ number: 1 }),
    result: one,
    after: ['members', ({ count }) => count + 1],
  },
  'set-read': {
    ...crdt,
    call: 'members',
    sizes: byMembers('members'),
    prepare: calling('add-members'),
    isRead: true,
    result: countOf,
    plain: read.plain,
  },
  register: {
    call: 'assign',
    bucket: 'default',
    // The CLI takes the value as an argument, which Linux limits to 128 KiB.
    sizes: byBytes(1, 100_000, undefined, 100_000),
    given: create.given,
    result: one,
    after: ['register', totalOf],
    plain: write.plain,
  },
  transaction: { ...writeMany, call: 'transact', bucket: 'linearizable', sizes: byKeys(2, 100, 100) },
  'get-together': { ...readMany, call: 'get-together', bucket: 'linearizable', sizes: byKeys(2, 100, 100) },
  lock: { ...lease, sizes: fixed, given: () => ({}), result: one, plain: write.plain },
  lease: { ...lease, sizes: byKeys(2, 99, 99), result: ({ count }) => count + 1 },
  'watch-start': { ...listing, call: 'watch' },
  'watch-event': { ...create, call: 'notify', result: totalOf },
  mirror: { ...listing, call: 'mirror', result: totalOf },
  keys: { ...listing, call: 'keys' },
  values: { ...listing, call: 'list', result: totalOf },
  'values-of-large': { ...listing, call: 'list', sizes: largeValues, result: totalOf },
  'keys-of-large': { ...listing, call: 'keys', sizes: largeValues },
  'first-page': {
    ...listing,
    call: 'values',
    given: () => ({ number: 20 }),
    result: () => 20,
    plain: () => ['get-many', { count: 20, bytes: smallBytes }],
  },
  folders: {
    call: 'folders',
    sizes: listing.sizes,
    prepare: fillFolders,
    isRead: true,
    result: () => folders,
    plain: () => ['get-many', { count: folders, bytes: smallBytes }],
  },
  count: { ...listing, call: 'count' },
  'delete-prefix': { ...removeMany, call: 'delete-prefix', given: () => ({}) },
  history: {
    call: 'history',
    bucket: 'history',
    sizes: byBytes(historyEntries, 50_000, 'versions', 50_000),
    prepare: writeVersions,
    isRead: true,
    result: (input) => totalOf(input) - (input.count - 1),
    plain: read.plain,
  },
  'get-at': {
    ...read,
    call: 'get-at',
    bucket: 'history',
    sizes: twoVersions,
    prepare: writeVersions,
    result: ({ bytes }) => bytes,
    plain: ({ bytes }) => ['get', { count: 1, bytes }],
  },
  revert: {
    call: 'revert',
    bucket: 'history',
    sizes: twoVersions,
    prepare: writeVersions,
    result: one,
    after: ['get', ({ bytes }) => bytes],
    plain: ({ bytes }) => ['put', { count: 1, bytes }],
  },
  'revert-prefix': {
    call: 'revert-prefix',
    bucket: 'history',
    sizes: manyKeys,
    prepare: fillTwice,
    result: countOf,
    after: writeMany.after,
    plain: writeMany.plain,
  },
  import: { ...writeMany, call: 'import', sizes: listing.sizes },
  export: { ...listing, call: 'export' },
};
