/** Permission verbs and targets. Every method on the client port declares the permission that it requires. */

import { isBucketName } from './layout/record-key.ts';

export const verbs = ['read', 'write', 'delete', 'inspect', 'operate', 'administer'] as const;
export type Verb = (typeof verbs)[number];

export type Target =
  | { readonly kind: 'cluster' }
  | { readonly kind: 'bucket'; readonly bucket: string }
  | { readonly kind: 'key'; readonly bucket: string; readonly key: Uint8Array }
  /** Matches any grant that the caller has. If `bucket` is set, the grant must apply to that bucket. */
  | { readonly kind: 'anything'; readonly bucket: string | undefined };

export type Permission<Request> =
  /** No permission is required, because the method reveals nothing about the cluster. */
  | 'none'
  /** Each operation in the call is checked separately. */
  | 'each-operation'
  /** The verb `any` admits callers with any permission on the target. */
  | {
      readonly verb: Verb | 'any';
      /** A second verb that is required on the same target. */
      readonly also?: Verb;
      on(request: Request): Target;
      /** Returns another permission that is also sufficient for this request, if there is one. */
      or?(request: Request): Action | undefined;
    };

export interface Action {
  readonly verb: Verb;
  readonly target: Target;
}

const cluster: Target = { kind: 'cluster' };

export function onCluster(verb: Verb): Permission<unknown> {
  return { verb, on: () => cluster };
}

/** An empty bucket name means the bucket "default". */
export function onBucket<Request>(verb: Verb, bucketOf: (request: Request) => string): Permission<Request> {
  return { verb, on: (request) => ({ kind: 'bucket', bucket: bucketOrDefault(bucketOf(request)) }) };
}

/** An empty bucket name means all buckets. */
export function onBucketOrAll<Request extends { readonly bucket: string }>(verb: Verb): Permission<Request> {
  return { verb, on: ({ bucket }) => (bucket === '' ? cluster : { kind: 'bucket', bucket }) };
}

interface NamedKey {
  readonly bucket: string;
  readonly key: Uint8Array;
  readonly group?: Uint8Array | undefined;
}

interface NamedRange {
  readonly bucket: string;
  readonly group?: Uint8Array | undefined;
  readonly prefix: Uint8Array;
}

export function onKey<Request extends { readonly key?: NamedKey | undefined }>(
  verb: Verb | 'any',
): Permission<Request> {
  return { verb, on: ({ key }) => keyTarget(key) };
}

/** Admits callers that have any permission. Used for the metadata that every client needs to route requests. */
export function onAnything<Request>(bucketOf?: (request: Request) => string): Permission<Request> {
  return {
    verb: 'any',
    on: (request) => ({ kind: 'anything', bucket: bucketOf && bucketOrDefault(bucketOf(request)) }),
  };
}

/** If the request has no key, permissions are checked against the bucket "default". Validation rejects the request later. */
export function keyTarget(key: NamedKey | undefined): Target {
  // Prefix grants apply only to keys without a group.
  if (key?.group !== undefined && key.group.length > 0)
    return { kind: 'bucket', bucket: bucketOrDefault(key.bucket) };
  return { kind: 'key', bucket: bucketOrDefault(key?.bucket ?? ''), key: key?.key ?? noBytes };
}

/** A range requires permission on all keys with its prefix. */
export function rangeTarget(range: NamedRange | undefined): Target {
  return keyTarget(range && { bucket: range.bucket, key: range.prefix, group: range.group });
}

const noBytes = new Uint8Array(0);

function bucketOrDefault(bucket: string): string {
  return bucket === '' ? 'default' : bucket;
}

/**
 * Formats a permission in the syntax of `kindred access role --allow`, such as `write:carts`. The result is the same whether or not
 * the bucket exists.
 */
export function permissionText(verb: Verb | 'any', target: Target): string {
  const bucket = target.kind === 'cluster' ? undefined : target.bucket;
  // Don't echo an invalid name, which can have any length.
  const where = bucket === undefined || !isBucketName(bucket) ? '*' : bucket;
  return `${verb === 'any' ? 'read' : verb}:${where}`;
}
