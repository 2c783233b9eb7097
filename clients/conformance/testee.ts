/**
 * A client under test: a process that reads operations from stdin and writes results to stdout, one JSON object per line (see
 * PROTOCOL.md). Responses may arrive in any order, and are matched by ID.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { delimiter, join } from 'node:path';
import { createInterface } from 'node:readline';
import { root } from '../../tools/command.ts';
import { plainEnvironment, type TesteeEnvironment } from './bed-certificates.ts';
import type { JsonObject } from './template.ts';

export type Response = { readonly ok: JsonObject } | { readonly error: JsonObject };

/** This is longer than any of the clients' own timeouts. */
const responseWithinMs = 90_000;
/** An interpreter or virtual machine can be slow to start under load. */
const helloWithinMs = 60_000;
const endWithinMs = 5_000;
const logKept = 20_000;

export class Testee {
  readonly #child: ChildProcess;
  readonly #waiting = new Map<number, (response: Response) => void>();
  readonly #ended: Promise<string>;
  #log = '';
  #id = 0;
  #unexpectedLines = 0;

  private constructor(
    command: string,
    flags: readonly string[],
    folder: string,
    environment: TesteeEnvironment,
  ) {
    // Use a separate process group, so that a build tool that launches the client can be killed with it.
    this.#child = spawn(command, flags, {
      cwd: folder,
      detached: true,
      stdio: ['pipe', 'pipe', 'pipe'],
      env: {
        ...process.env,
        ...environment,
        PATH: join(root, 'node_modules', '.bin') + delimiter + process.env['PATH'],
      },
    });
    this.#ended = new Promise((resolve) => {
      this.#child.once('error', (error) => resolve(error.message));
      this.#child.once('exit', (code, signal) => resolve(`exited with ${code ?? signal}`));
    });
    this.#child.stdin?.on('error', () => undefined);
    this.#child.stderr?.on('data', (text: Buffer) => {
      this.#log = (this.#log + text.toString()).slice(-logKept);
    });
    if (this.#child.stdout !== null) {
      createInterface({ input: this.#child.stdout }).on('line', (line) => this.#onLine(line));
    }
  }

  /** Starts the program and waits for its response to `hello`. */
  static async start(
    command: string,
    flags: readonly string[],
    folder: string,
    environment: TesteeEnvironment = plainEnvironment,
  ): Promise<{ readonly testee: Testee; readonly hello: JsonObject }> {
    const testee = new Testee(command, flags, folder, environment);
    try {
      const response = await testee.ask({ op: 'hello' }, helloWithinMs);
      if ('ok' in response) return { testee, hello: response.ok };
      throw new Error(`${command} failed the hello operation: ${JSON.stringify(response)}`);
    } catch (error) {
      await testee.end();
      throw error;
    }
  }

  /** The ID of the next request. */
  get nextId(): number {
    return this.#id + 1;
  }

  get pid(): number | undefined {
    return this.#child.pid;
  }

  /** The tail of the process's stderr. */
  get log(): string {
    return this.#log;
  }

  get hasEnded(): boolean {
    return this.#child.exitCode !== null || this.#child.signalCode !== null;
  }

  /** Sends one operation. Throws if no response arrives. */
  async ask(operation: JsonObject, withinMs: number = responseWithinMs): Promise<Response> {
    const id = ++this.#id;
    const response = new Promise<Response>((resolve) => this.#waiting.set(id, resolve));
    this.#child.stdin?.write(`${JSON.stringify({ id, ...operation })}\n`);
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<string>((resolve) => {
      timer = setTimeout(() => resolve(`did not respond within ${withinMs} ms`), withinMs);
    });
    const outcome = await Promise.race([response, late, this.#ended]);
    clearTimeout(timer);
    this.#waiting.delete(id);
    if (typeof outcome !== 'string') return outcome;
    const misplaced =
      this.#unexpectedLines === 0 ? '' : `, ${this.#unexpectedLines} lines of its output were not responses`;
    throw new Error(
      `the client under test ${outcome} during ${operation['op']}${misplaced}\n${this.#log}`.trimEnd(),
    );
  }

  /** Closes stdin, and kills the process if it doesn't exit in time. */
  async end(): Promise<void> {
    this.#child.stdin?.end();
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<void>((resolve) => {
      timer = setTimeout(resolve, endWithinMs);
    });
    await Promise.race([this.#ended, late]);
    clearTimeout(timer);
    if (this.hasEnded || this.#child.pid === undefined) return;
    try {
      process.kill(-this.#child.pid, 'SIGKILL');
    } catch {
      // The process has already exited.
    }
    await this.#ended;
  }

  #onLine(line: string): void {
    try {
      const response = JSON.parse(line) as JsonObject;
      const waiting = this.#waiting.get(response['id'] as number);
      if (waiting !== undefined && ('ok' in response || 'error' in response)) waiting(response as Response);
      else this.#unexpectedLines++;
    } catch {
      this.#unexpectedLines++;
    }
  }
}
