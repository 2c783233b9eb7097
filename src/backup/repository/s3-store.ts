/** Stores a repository's objects in S3-compatible storage. Import this file on demand, because the SDK is slow to load. */

import { getFips, hash } from 'node:crypto';
import {
  DeleteObjectCommand,
  GetObjectCommand,
  ListObjectsCommand,
  ListObjectsV2Command,
  type ListObjectsV2Output,
  PutObjectCommand,
  S3Client,
  type S3ClientConfig,
} from '@aws-sdk/client-s3';
import { Backoff } from '../../env/backoff.ts';
import { CommandError, type Terminal } from '../../toolkit/output/terminal.ts';
import type { AwsProfile } from './aws-profile.ts';
import { type ListedObject, type ObjectStore, type RepositoryEnv, UnreadableObject } from './object-store.ts';
import { type S3Connection, s3Connection } from './s3-connection.ts';
import { diagnose, failureText, InvalidResponse, type S3Failure } from './s3-failure.ts';

export interface S3Options {
  readonly bucket: string;
  /** Empty, or a path that ends with a slash. */
  readonly prefix: string;
  readonly environment: Terminal['environment'];
  readonly profile?: AwsProfile;
  /** The default is the SDK's chain of standard sources. */
  readonly credentials?: S3ClientConfig['credentials'];
  /** Once it is aborted, a failed request is no longer retried. */
  readonly signal: AbortSignal;
  readonly note: (text: string) => void;
}

/** Where a listing continues. A server that doesn't implement ListObjectsV2 sends no token, and expects the last key instead. */
type Position = { readonly ContinuationToken?: string } | { readonly Marker: string };

interface Page {
  readonly Contents: ListObjectsV2Output['Contents'];
  readonly next: Position | undefined;
}

/** With these delays, a request outlasts an outage of about a minute. */
const attemptsMax = 12;
const backoff = { msMin: 200, msMax: 30_000 };
/** If the server has never responded, its address is probably wrong. */
const firstAttemptsMax = 3;
/** Catches a download that stalls after its headers. */
const requestMsMax = 300_000;
/** GLACIER_IR and Google's ARCHIVE can be read immediately. */
const archiveClasses = ['GLACIER', 'DEEP_ARCHIVE'];
/** The errors with which the services of Alibaba, Tencent, Huawei and Volcengine ask for the bucket in the host name. */
const pathStyleErrors = [
  'SecondLevelDomainForbidden',
  'PathStyleDomainForbidden',
  'VirtualHostDomainRequired',
  'InvalidPathAccess',
];

export class S3Store implements ObjectStore {
  readonly #env: RepositoryEnv;
  readonly #options: S3Options;
  readonly #connection: S3Connection;
  readonly #config: S3ClientConfig;
  #client: S3Client;
  #hasResponded = false;
  #hasNotedVersioning = false;

  /** Throws UsageError if a setting is invalid. */
  constructor(env: RepositoryEnv, options: S3Options) {
    const { environment, profile = {}, credentials, bucket, note } = options;
    this.#env = env;
    this.#options = options;
    this.#connection = s3Connection(environment, profile, bucket, note);
    this.#config = {
      ...this.#connection.config,
      followRegionRedirects: true,
      ...(credentials !== undefined && { credentials }),
      // Many servers reject the SDK's own checksums. `put` sends its own, and the repository reads every upload back.
      requestChecksumCalculation: 'WHEN_REQUIRED',
      responseChecksumValidation: 'WHEN_REQUIRED',
      // The SDK doesn't retry an interrupted download, so `#request` does all the retrying.
      maxAttempts: 1,
    };
    this.#client = new S3Client(this.#config);
  }

  async put(name: string, bytes: Uint8Array): Promise<void> {
    // Object Lock requires a checksum. Only MD5 is widely supported, but FIPS mode and Amazon's directory buckets lack it.
    const checksum =
      getFips() || this.#options.bucket.endsWith('--x-s3')
        ? { ChecksumSHA256: hash('sha256', bytes, 'base64') }
        : { ContentMD5: hash('md5', bytes, 'base64') };
    const input = { ...this.#object(name), Body: bytes, ...checksum };
    let attempts = 0;
    try {
      await this.#request('write', name, (options) => {
        attempts++;
        return this.#client.send(new PutObjectCommand(input), options);
      });
    } catch (error) {
      // If an earlier attempt succeeded, a bucket that forbids overwrites rejects the retry.
      const status = ((error as Error).cause as S3Failure).$metadata?.httpStatusCode;
      if (attempts === 1 || (status !== 403 && status !== 409)) throw error;
      const stored = await this.get(name).catch(() => Promise.reject(error));
      if (stored === undefined || Buffer.compare(stored, bytes) !== 0) throw error;
    }
  }

  get(name: string): Promise<Uint8Array | undefined> {
    return this.#request('read', name, async (options) => {
      const command = new GetObjectCommand(this.#object(name));
      const response = await this.#client.send(command, options).catch(ignoreMissing);
      const bytes = await response?.Body?.transformToByteArray();
      // A gateway's error page must not make an intact object look corrupt.
      if (
        response?.ContentType?.startsWith('text/html') &&
        /^\s*</.test(Buffer.from(bytes?.subarray(0, 64) ?? []).toString())
      )
        throw new InvalidResponse('the response is a web page');
      return bytes;
    });
  }

  async list(folder: string): Promise<ListedObject[]> {
    const { prefix } = this.#options;
    const objects = new Map<string, ListedObject>();
    const visited = new Set<string>();
    for (let position: Position | undefined = {}; position !== undefined; ) {
      visited.add(JSON.stringify(position));
      const { Contents = [], next }: Page = await this.#page(folder, position, visited);
      for (const { Key = '', Size = 0, StorageClass = '' } of Contents)
        objects.set(Key, {
          name: Key.slice(prefix.length),
          bytes: Size,
          isArchived: archiveClasses.includes(StorageClass),
        });
      position = next;
    }
    return [...objects.values()];
  }

  async delete(name: string): Promise<void> {
    // Unlike Amazon S3, Google Cloud Storage reports a missing object.
    const response = await this.#request('delete', name, (options) =>
      this.#client.send(new DeleteObjectCommand(this.#object(name)), options).catch(ignoreMissing),
    );
    // Deleting the versions too would defeat their purpose, which is to survive a mistake or stolen credentials.
    if (response?.DeleteMarker !== true || this.#hasNotedVersioning) return;
    this.#hasNotedVersioning = true;
    this.#options.note(
      `the bucket ${this.#options.bucket} is versioned, so deleted objects use space until a lifecycle rule expires their noncurrent versions`,
    );
  }

  #page(folder: string, position: Position, visited: ReadonlySet<string>): Promise<Page> {
    const input = { Bucket: this.#options.bucket, Prefix: this.#options.prefix + folder, ...position };
    return this.#request('list', folder, async (options) => {
      const page: ListObjectsV2Output = await ('Marker' in position
        ? this.#client.send(new ListObjectsCommand(input), options)
        : this.#client.send(new ListObjectsV2Command(input), options));
      const { IsTruncated, NextContinuationToken: token, Contents, Name, KeyCount } = page;
      // The SDK turns an empty body or a web page into a result without fields.
      if ((IsTruncated ?? Contents ?? Name ?? KeyCount) === undefined)
        throw new InvalidResponse('the response is not a listing');
      if (!(IsTruncated ?? token)) return { Contents, next: undefined };
      const Marker = Contents?.at(-1)?.Key;
      const next = token ? { ContinuationToken: token } : Marker && { Marker };
      if (!next || visited.has(JSON.stringify(next)))
        throw new InvalidResponse('the listing is cut off, and the server does not continue it');
      return { Contents, next };
    });
  }

  #object(name: string): { Bucket: string; Key: string } {
    return { Bucket: this.#options.bucket, Key: this.#options.prefix + name };
  }

  /** Every request is idempotent, so it is safe to retry one whose outcome is unknown. */
  async #request<Result>(
    verb: string,
    name: string,
    send: (options: { abortSignal: AbortSignal }) => Promise<Result>,
  ): Promise<Result> {
    const { bucket, prefix, signal, note } = this.#options;
    const delays = new Backoff(this.#env, backoff);
    for (let attempt = 1; ; attempt++) {
      const isPathStyle = this.#client.config.forcePathStyle === true;
      try {
        const result = await send({ abortSignal: AbortSignal.timeout(requestMsMax) });
        this.#hasResponded = true;
        return result;
      } catch (error) {
        const cause = error as S3Failure;
        if (cause.$metadata?.httpStatusCode !== undefined) this.#hasResponded = true;
        if (isPathStyle && pathStyleErrors.includes(cause.name)) {
          this.#client = new S3Client({ ...this.#config, forcePathStyle: false });
          continue;
        }
        const hasResponded = this.#hasResponded;
        const { kind, advice } = diagnose(cause, {
          ...this.#connection,
          bucket,
          hasResponded,
          attempts: attempt,
        });
        const problem = `cannot ${verb} s3://${bucket}/${prefix}${name}: ${failureText(cause)}`;
        const limit = kind === 'outage' && hasResponded ? attemptsMax : firstAttemptsMax;
        if (kind === 'unreadable' && verb === 'read')
          throw new UnreadableObject(`${problem}. ${advice}`, { cause });
        if (kind === 'permanent' || kind === 'unreadable' || attempt >= limit || signal.aborted)
          throw new CommandError(`${problem}. ${advice}`, { cause });
        if (attempt === firstAttemptsMax) note(`${problem}. Retrying`);
        await delays.wait(this.#env.timers, signal);
      }
    }
  }
}

function ignoreMissing(error: Error): undefined {
  if (error.name !== 'NoSuchKey') throw error;
}
