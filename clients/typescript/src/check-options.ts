/**
 * Checks the names and types of options at run time. The compiler can't do this for JavaScript callers or for parsed JSON, and a
 * misspelled option such as `ttl` would otherwise be ignored.
 */

import { types } from 'node:util';
import { Context } from './context.ts';
import { InvalidArgument } from './error.ts';

/** The type of an option. */
interface Kind {
  /** Completes the sentence "must be ...". */
  readonly text: string;
  readonly accepts: (value: unknown) => boolean;
}

/** The options that a call accepts. A nested shape describes an option that is an object. */
export interface Shape {
  readonly [name: string]: Kind | { readonly nested: Shape };
}

const ofType = (type: string, text = `a ${type}`): Kind => ({
  text,
  accepts: (value) => typeof value === type,
});
const isObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

const number = ofType('number');
const milliseconds = ofType('number', 'a number of milliseconds');
const boolean = ofType('boolean', 'true or false');
const string = ofType('string');
const callback = ofType('function');
const strings: Kind = {
  text: 'an array of strings without unpaired surrogates',
  accepts: (value) =>
    Array.isArray(value) && value.every((item) => typeof item === 'string' && item.isWellFormed()),
};
const bytes: Kind = {
  text: 'a string or a Uint8Array',
  accepts: (value) => typeof value === 'string' || types.isUint8Array(value),
};
const context: Kind = {
  text: 'a Context, or the text from its toString method',
  accepts: (value) => value instanceof Context || (typeof value === 'string' && /^[\w+/-]+=*$/.test(value)),
};
const signal: Kind = {
  text: 'an AbortSignal',
  // Like `fetch`, accept null.
  accepts: (value) => value === null || (isObject(value) && typeof value['aborted'] === 'boolean'),
};
const requestId: Kind = { text: 'a Uint8Array of 16 bytes', accepts: types.isUint8Array };
const date: Kind = { text: 'a Date', accepts: types.isDate };
const point: Kind = {
  text: 'a Date, or the version of a history entry',
  accepts: (value) => date.accepts(value) || string.accepts(value),
};
const pem: Kind = {
  text: 'a Buffer with the contents of a PEM file',
  accepts: (value) =>
    types.isUint8Array(value) || (typeof value === 'string' && value.includes('-----BEGIN')),
};
/** For the fields of a batch item that are checked when its request is built. */
const anything: Kind = { text: 'anything', accepts: () => true };

const call = { signal, timeoutMs: milliseconds, attempts: number };
const strength = { consistency: string, replicas: number };
/** Reads and writes accept each other's tuning options, so that a program can use one object for both. */
const levels = {
  ...strength,
  fallback: strings,
  onConflict: string,
  omitData: boolean,
  handoff: string,
  durability: string,
};
const read = { ...levels, minContext: context };
const write = { ...levels, requestId };
const causality = { context, blind: string };
const moment = { ttlMs: milliseconds, expireTime: date };
const expiry = { ...moment, keepExpiry: boolean };
const item = { kind: anything, bucket: anything, key: anything, ...write, ...causality };
const update = { ...call, read: { nested: read }, write: { nested: levels }, updateAttempts: number };
const dataType = { ...levels, ...call, path: strings, ttlMs: milliseconds, read: { nested: levels } };
const range = { prefix: bytes, start: bytes, end: bytes, ungrouped: boolean };
const scan = { ...call, ...levels, limit: number, reverse: boolean, resumeToken: string };
const stream = { signal, timeoutMs: milliseconds };
const wholeBucket = { ...stream, all: boolean, ungrouped: boolean };
const typedList = { ...strength, ...stream, ...range, limit: number, reverse: boolean, resumeToken: string };
const watch = {
  ...call,
  ungrouped: boolean,
  onConnectionChange: callback,
  consistency: string,
  includeCurrent: boolean,
  reportExpiry: boolean,
  resumeToken: string,
};

type ShapeName =
  | 'client'
  | 'call'
  | 'get'
  | 'put'
  | 'delete'
  | 'touch'
  | 'compareAndSet'
  | 'compareAndDelete'
  | 'commit'
  | 'expiry'
  | 'field'
  | 'add'
  | 'levels'
  | 'batchWrite'
  | 'putItem'
  | 'deleteItem'
  | 'update'
  | 'lock'
  | 'dataType'
  | 'counter'
  | 'session'
  | 'pipeline'
  | 'scan'
  | 'watch'
  | 'bucketSettings'
  | 'bucket'
  | 'typedRead'
  | 'typedPut'
  | 'typedPutIfAbsent'
  | 'typedPutMany'
  | 'typedTouch'
  | 'typedUpdate'
  | 'typedList'
  | 'typedWatch'
  | 'deletePrefix'
  | 'deleteRange'
  | 'scanKeys'
  | 'groups'
  | 'typedChildren'
  | 'typedDelete'
  | 'mirror'
  | 'history'
  | 'revert'
  | 'revertPrefix';

/** The options of each call. */
export const shapes: Readonly<Record<ShapeName, Shape>> = {
  client: {
    timeoutMs: milliseconds,
    attempts: number,
    tls: { nested: { ca: pem, cert: pem, key: pem } },
    token: {
      text: 'a string, or a function that returns one',
      accepts: (value) => string.accepts(value) || callback.accepts(value),
    },
    read: { nested: levels },
    write: { nested: levels },
    resolvers: {
      text: 'an object that maps bucket names to functions',
      accepts: (value) =>
        isObject(value) && !types.isMap(value) && Object.values(value).every(callback.accepts),
    },
    directRouting: boolean,
    batching: boolean,
    traceContext: callback,
    region: string,
    failover: strings,
    onRegionChange: callback,
  },
  call,
  get: { ...read, ...call },
  put: { ...write, ...causality, ...expiry, ...call, returnPrevious: boolean },
  delete: { ...write, ...causality, ...call, returnPrevious: boolean, purge: boolean },
  touch: { ...write, ...moment, never: boolean, context, ...call, returnValue: boolean },
  compareAndSet: { requestId, returnCurrent: boolean, ...expiry, ...call },
  compareAndDelete: { requestId, returnCurrent: boolean, ...call },
  commit: { requestId, ...call },
  expiry,
  field: { path: strings },
  add: { path: strings, ttlMs: milliseconds },
  levels: { ...levels, ...call },
  batchWrite: { ...write, ...call },
  putItem: { ...item, value: anything, ...expiry },
  deleteItem: item,
  update: { ...update, ...expiry, resolver: callback },
  lock: { ttlMs: milliseconds, waitMs: milliseconds, renew: boolean, holder: string, signal },
  dataType,
  counter: { ...dataType, exact: boolean },
  session: { keysMax: number },
  pipeline: { inFlight: number },
  scan: { ...scan, ...range },
  scanKeys: { ...scan, ...range, delimiter: bytes },
  groups: { ...strength, ...stream, limit: number, resumeToken: string },
  watch: { ...watch, ...range, key: bytes, omitData: boolean },
  bucketSettings: {
    conflictPolicy: string,
    defaultTtlMs: milliseconds,
    replication: number,
    copies: {
      text: 'an object that maps regions to numbers, such as { eu: 3, us: 3 }',
      accepts: (value) =>
        isObject(value) && !types.isMap(value) && Object.values(value).every(number.accepts),
    },
    leaderRegion: string,
    readLevel: string,
    writeLevel: string,
    durability: string,
    handoff: string,
    blindWrite: string,
    siblingsWarn: number,
    siblingsMax: number,
    valueBytesMax: number,
    history: number,
    historyMs: milliseconds,
  },
  bucket: {
    resolver: callback,
    codec: {
      text: 'an object with encode and decode functions',
      accepts: (value) =>
        isObject(value) && callback.accepts(value['encode']) && callback.accepts(value['decode']),
    },
  },
  typedRead: { ...strength, ...call },
  typedPut: { ...write, ...moment, ...call },
  typedPutIfAbsent: { requestId, ...moment, ...call },
  typedPutMany: { ...levels, ...moment, ...call },
  typedTouch: { ...levels, ...moment, never: boolean, ...call },
  typedUpdate: { ...update, ...moment },
  typedList,
  typedChildren: { ...typedList, delimiter: bytes },
  typedDelete: { ...write, ...call, purge: boolean },
  typedWatch: watch,
  mirror: { ...stream, consistency: string, ungrouped: boolean },
  deletePrefix: { ...wholeBucket, local: boolean },
  deleteRange: { ...stream, start: bytes, end: bytes, local: boolean },
  history: { ...strength, ...call, at: point, limit: number },
  revert: { ...write, ...call, to: point, context, dryRun: boolean },
  revertPrefix: {
    ...wholeBucket,
    to: date,
    writtenBefore: date,
    deletionsOnly: boolean,
    author: string,
    local: boolean,
    dryRun: boolean,
  },
};

/** Throws KindredError if an option is unknown or has the wrong type. Options that are undefined are ignored. */
export function checkOptions(options: unknown, shape: Shape, isWrite: boolean): void {
  const problem = optionsProblem(options, shape);
  if (problem !== undefined) throw problem.toError(isWrite);
}

/** Returns the first problem with the options. `path` is the name of the enclosing option, if there is one. */
export function optionsProblem(options: unknown, shape: Shape, path = ''): InvalidArgument | undefined {
  if (!isObject(options) || options instanceof Context) {
    const example = options instanceof Context ? '{ context }' : `{ ${exampleOf(shape)}: ... }`;
    return new InvalidArgument(
      path || 'options',
      `must be an object such as ${example}, but got ${described(options)}`,
    );
  }
  for (const name of Object.keys(options)) {
    const value = options[name];
    if (value === undefined) continue;
    const field = path === '' ? name : `${path}.${name}`;
    const kind = Object.hasOwn(shape, name) ? shape[name] : undefined;
    if (kind === undefined) return new InvalidArgument(field, `unknown option; ${adviceFor(name, shape)}`);
    if ('nested' in kind) {
      const problem = optionsProblem(value, kind.nested, field);
      if (problem !== undefined) return problem;
    } else if (!kind.accepts(value)) {
      return new InvalidArgument(field, `must be ${kind.text}, but got ${described(value)}`);
    }
  }
  return undefined;
}

/** Describes a value by its type. The value itself is omitted, because it could be a secret. */
export function described(value: unknown): string {
  if (value === undefined || value === null) return String(value);
  if (value === '') return 'an empty string';
  if (Array.isArray(value)) return 'an array';
  if (types.isUint8Array(value)) return 'a Uint8Array';
  if (value instanceof Context) return 'a Context';
  return typeof value === 'object' ? 'an object' : `a ${typeof value}`;
}

function exampleOf(shape: Shape): string | undefined {
  return 'ttlMs' in shape ? 'ttlMs' : Object.keys(shape)[0];
}

function adviceFor(name: string, shape: Shape): string {
  const plain = (text: string): string => text.toLowerCase().replaceAll('_', '');
  const names = Object.keys(shape);
  const similar = names.find((known) => plain(known).includes(plain(name)));
  return similar === undefined ? `the options are ${names.sort().join(', ')}` : `did you mean ${similar}?`;
}
