/** Starts a temporary Kindred node for an application's tests. It works with any test runner. */

import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Bucket } from './bucket.ts';
import { Client, type ClientOptions } from './client.ts';
import { InvalidArgument } from './error.ts';
import type { Key } from './options.ts';
import type { ValueLike } from './value.ts';

/** One in-memory node on a free loopback port. Call {@link stop} when you are done, or declare it with `await using`. */
export interface TestServer extends AsyncDisposable {
  /** The node's address, as `host:port`. */
  readonly endpoint: string;
  /** A client for the node, with a default timeout of 60 seconds to allow for a busy machine. {@link stop} closes it. */
  readonly client: Client;
  /** Moves the node's clock forward, which expires keys. The clock of the test process doesn't change. */
  advanceClock(milliseconds: number): Promise<void>;
  /** Replaces the contents of a key with one sibling for each value. The bucket must keep siblings. */
  createSiblings(bucket: string, key: Key, ...values: readonly ValueLike[]): Promise<void>;
  /** Encodes the values with the codec of a typed bucket. */
  createSiblings<T>(bucket: Bucket<T>, key: Key, ...values: readonly T[]): Promise<void>;
  /** Closes the client, stops the node and discards its data. The node also stops if the test process exits. */
  stop(): Promise<void>;
}

/**
 * Starts a test server, and resolves when it accepts requests. This runs the executable in `KINDRED_BIN`, or else the `kindred-db`
 * package if it is installed, or else `kindred` from the PATH. `options` configures {@link TestServer.client}.
 */
export async function startTestServer(options: ClientOptions = {}): Promise<TestServer> {
  const node = new NodeProcess();
  let endpoint: string;
  let client: Client;
  try {
    endpoint = await node.request('endpoint');
    client = new Client([endpoint], { ...options, timeoutMs: options.timeoutMs ?? clientTimeoutMs });
  } catch (error) {
    await node.stop();
    throw error;
  }
  const stop = (): Promise<void> => {
    client.close();
    return node.stop();
  };
  return {
    endpoint,
    client,
    advanceClock: async (milliseconds) => {
      if (!(Number.isSafeInteger(milliseconds) && milliseconds >= 0)) {
        throw new InvalidArgument('milliseconds', 'must be a non-negative integer').toError(false);
      }
      await node.request('ok', { advanceMs: milliseconds });
    },
    createSiblings: async (bucket: string | Bucket<unknown>, key: Key, ...values: readonly unknown[]) => {
      if (typeof bucket === 'string') return createSiblings(client, bucket, key, values as ValueLike[]);
      const encoded = values.map((value) => bucket.encode(key, value));
      return createSiblings(client, bucket.name, key, encoded);
    },
    stop,
    [Symbol.asyncDispose]: stop,
  };
}

async function createSiblings(
  client: Client,
  bucket: string,
  key: Key,
  values: readonly ValueLike[],
): Promise<void> {
  if (values.length < 2) throw new InvalidArgument('values', 'pass at least two values').toError(true);
  const { context, revision } = await client.get(bucket, key, { onConflict: 'RETURN_ALL' });
  const noSiblings = `bucket "${bucket}" doesn't keep siblings; use a bucket with the conflict policy SIBLINGS`;
  if (revision !== undefined) throw new Error(noSiblings);
  let versionsHeld = 0;
  for (const value of values) ({ versionsHeld } = await client.put(bucket, key, value, { context }));
  if (versionsHeld < values.length) throw new Error(noSiblings);
}

/** These limits only catch a node that hangs. */
const replyTimeoutMs = 120_000;
const clientTimeoutMs = 60_000;
const exitTimeoutMs = 10_000;
const stderrLengthMax = 16_384;

/** The process of `kindred test-server`, which replies to each line on stdin with a line on stdout. */
class NodeProcess {
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #lines: AsyncIterator<string>;
  /** Resolves with the reason why the process ended. */
  readonly #ended: Promise<string>;
  #stderr = '';

  constructor() {
    const [program, ...args] = command();
    const child = spawn(program, [...args, 'test-server'], { env: process.env });
    this.#child = child;
    this.#lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      this.#stderr = (this.#stderr + text).slice(-stderrLengthMax);
    });
    // A write fails only if the process has ended, which `request` reports with the exit code.
    child.stdin.on('error', () => {});
    this.#ended = new Promise((resolve) => {
      child.on('error', ({ message }) =>
        resolve(
          `could not run ${program} (${message}); run \`npm ci\` in a checkout of Kindred, and set KINDRED_BIN to its bin/kindred.js or put the kindred command on PATH`,
        ),
      );
      child.on('close', (code, signal) => resolve(`the test server exited with ${signal ?? `code ${code}`}`));
    });
  }

  /** Sends the message, if there is one, and returns a field of the next reply. */
  async request(field: 'endpoint' | 'ok', message?: object): Promise<string> {
    if (message !== undefined) this.#child.stdin.write(`${JSON.stringify(message)}\n`);
    const timer = setTimeout(() => {
      this.#stderr += `\nThe server was killed because it didn't respond within ${replyTimeoutMs / 1000} seconds.`;
      this.#child.kill('SIGKILL');
    }, replyTimeoutMs);
    const line = await this.#lines.next().finally(() => clearTimeout(timer));
    if (line.done) throw new Error(`${await this.#ended}\n${this.#stderr}`.trim());
    const reply = replyOf(line.value);
    if (reply[field] !== undefined) return String(reply[field]);
    throw new Error(`the test server replied: ${String(reply['error'] ?? line.value)}`);
  }

  async stop(): Promise<void> {
    this.#child.stdin.end();
    const timer = setTimeout(() => this.#child.kill('SIGKILL'), exitTimeoutMs);
    await this.#ended;
    clearTimeout(timer);
  }
}

function replyOf(line: string): Readonly<Record<string, unknown>> {
  try {
    return { ...JSON.parse(line) };
  } catch (cause) {
    throw new Error(`the test server printed a line that is not JSON: ${line}`, { cause });
  }
}

function command(): readonly [string, ...string[]] {
  const configured = process.env['KINDRED_BIN'];
  if (configured) return [configured];
  try {
    // Resolve from the application's directory, because a strict package manager hides its packages from this library.
    const { resolve } = createRequire(join(process.cwd(), 'package.json'));
    return [process.execPath, resolve('kindred-db/bin/kindred.js')];
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'MODULE_NOT_FOUND') throw error;
    return ['kindred'];
  }
}
