/** Increments counters through one client library, using its clients/conformance program. */

import { flagsOf, folderOf, type Language, testeeOf } from '../../clients/conformance/languages.ts';
import { type Response, Testee } from '../../clients/conformance/testee.ts';
import { pause } from '../chaos/program.ts';
import type { CountingBoard } from './counting-board.ts';

/** High, because calls to a paused node block until the client detects the pause. */
const inFlight = 32;
/** Longer than a node pause, and longer than a client needs to detect one. */
const timeoutMs = 120_000;
const attempts = 1_000;
const responseWithinMs = timeoutMs + 30_000;
const againMs = 100;

export class CountingClient {
  readonly #testee: Testee;
  readonly #name: string;

  private constructor(testee: Testee, name: string) {
    this.#testee = testee;
    this.#name = name;
  }

  /** Returns the reason that the language's program can't start, or `undefined` if it can. */
  static async problemOf(language: Language): Promise<string | undefined> {
    try {
      const { testee } = await Testee.start(testeeOf(language), flagsOf(language), folderOf(language));
      await testee.end();
      return undefined;
    } catch (error) {
      return `${(error as Error).message.split('\n')[0]}; is it built (clients/*/run/setup)?`;
    }
  }

  static async start(
    language: Language,
    name: string,
    endpoints: readonly string[],
  ): Promise<CountingClient> {
    const { testee } = await Testee.start(testeeOf(language), flagsOf(language), folderOf(language));
    const client = new CountingClient(testee, name);
    const connected = await client.#ask({ op: 'connect', endpoints, timeoutMs, attempts });
    if ('error' in connected) throw new Error(`${name}: ${JSON.stringify(connected.error)}`);
    return client;
  }

  /** Runs until no increments remain. */
  async count(board: CountingBoard): Promise<void> {
    await Promise.all(Array.from({ length: inFlight }, () => this.#countInTurn(board)));
  }

  async end(): Promise<void> {
    await this.#testee.end();
  }

  async #countInTurn(board: CountingBoard): Promise<void> {
    for (let slice = board.take(this.#name); slice !== undefined; slice = board.take(this.#name)) {
      const key = Buffer.from(slice.key).toString('base64');
      const response = await this.#ask({ op: 'merge', bucket: 'default', type: 'counter', key, number: '1' });
      slice.faults.add(board.fault);
      if ('ok' in response) slice.acknowledged++;
      else if (response.error['outcome'] === 'UNKNOWN') slice.unknown++;
      else if (response.error['outcome'] === 'NOT_APPLIED') {
        board.giveBack();
        await pause(againMs);
      } else throw new Error(`${this.#name}: ${JSON.stringify(response.error)}`);
    }
  }

  #ask(operation: Parameters<Testee['ask']>[0]): Promise<Response> {
    return this.#testee.ask({ client: 'counting', ...operation }, responseWithinMs);
  }
}
