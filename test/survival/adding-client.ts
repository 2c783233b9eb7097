/** Runs a clients/conformance program that adds to an exact counter in a loop. */

import { readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { plainEnvironment } from '../../clients/conformance/bed-certificates.ts';
import { flagsOf, folderOf, type Language, testeeOf } from '../../clients/conformance/languages.ts';
import type { JsonObject } from '../../clients/conformance/template.ts';
import { Testee } from '../../clients/conformance/testee.ts';

/** A hundred of these processes share one machine's cores and memory. */
const small = {
  ...plainEnvironment,
  JAVA_TOOL_OPTIONS: '-Xmx64m -Xss512k -XX:ActiveProcessorCount=1',
  NODE_OPTIONS: '--max-old-space-size=128',
  NODE_COMPILE_CACHE: join(tmpdir(), 'kindred-compile-cache'),
  GOMAXPROCS: '1',
  TOKIO_WORKER_THREADS: '1',
};
/** Shorter than a node pause, so that some outcomes are unknown. */
const timeoutMs = 5_000;
const attempts = 1_000;
const endWithinMs = 120_000;
const clockTicks = 100;

export interface Added {
  readonly acknowledged: number;
  readonly unknown: number;
}

export class AddingClient {
  readonly language: Language;
  readonly #testee: Testee;

  private constructor(language: Language, testee: Testee) {
    this.language = language;
    this.#testee = testee;
  }

  static async start(language: Language, endpoints: readonly string[]): Promise<AddingClient> {
    const { testee } = await Testee.start(testeeOf(language), flagsOf(language), folderOf(language), small);
    const client = new AddingClient(language, testee);
    await client.#ask({ op: 'connect', endpoints, timeoutMs, attempts });
    return client;
  }

  /** Starts adding 1 repeatedly, with `inProgress` additions in flight. */
  async begin(bucket: string, key: string, inProgress: number): Promise<void> {
    await this.#ask({ op: 'beginAdding', bucket, key: Buffer.from(key).toString('base64'), inProgress });
  }

  async finish(): Promise<Added> {
    const { acknowledged, unknown } = await this.#ask({ op: 'endAdding' });
    return { acknowledged: Number(acknowledged), unknown: Number(unknown) };
  }

  processorSeconds(): number {
    return processorSecondsOf(this.#testee.pid);
  }

  async end(): Promise<void> {
    await this.#testee.end();
  }

  async #ask(operation: JsonObject): Promise<JsonObject> {
    const response = await this.#testee.ask({ client: 'adding', adder: 'adder', ...operation }, endWithinMs);
    if ('ok' in response) return response.ok;
    throw new Error(`${this.language}: ${JSON.stringify(response.error)}`);
  }
}

/** Returns the CPU time that a process has used so far. */
export function processorSecondsOf(pid: number | undefined): number {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
  // Skip the program name, which may contain spaces. The remaining fields start with the third.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return (Number(fields[11]) + Number(fields[12])) / clockTicks;
}
