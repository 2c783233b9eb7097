/** A `kindred dev` cluster that a test controls through the prompt and the Playground's API. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Action, PlaygroundState } from '../../../src/dev/playground/playground-state.ts';
import { freePortBase } from '../../../tools/free-ports.ts';
import { Conversation } from '../docs/conversation.ts';
import { program } from './program.ts';
import { quickFlags } from './real-cluster.ts';

export class PlaygroundCluster {
  prompt: Conversation;
  readonly portBase: number;
  /** The console's origin. */
  url = '';
  readonly #folder: string = mkdtempSync(join(tmpdir(), 'kindred-playground-'));

  private constructor(portBase: number, flags: readonly string[]) {
    this.portBase = portBase;
    this.prompt = this.#spawn(flags);
  }

  /** Starts three nodes, and leaves room for one more. `prepare` runs before the cluster starts. */
  static async start(prepare?: (portBase: number) => Promise<unknown>): Promise<PlaygroundCluster> {
    const portBase = await freePortBase(4);
    await prepare?.(portBase);
    return await new PlaygroundCluster(portBase, []).#ready();
  }

  /** Starts a cluster with further flags of `kindred dev`, and leaves room for ten nodes. */
  static async startWith(flags: readonly string[]): Promise<PlaygroundCluster> {
    return await new PlaygroundCluster(await freePortBase(10), flags).#ready();
  }

  /** Stops the cluster, and starts it again with the same data and only these further flags. */
  async restart(flags: readonly string[]): Promise<void> {
    await this.prompt.end('SIGTERM');
    this.prompt = this.#spawn(flags);
    await this.#ready();
  }

  /** Types a command, and returns the output up to and including the first line that matches. */
  async type(command: string, last: RegExp): Promise<string> {
    const from = this.prompt.lines.length;
    this.prompt.say(command);
    const { length } = await this.prompt.until((line) => last.test(line), from);
    return this.prompt.lines.slice(from, from + length + 1).join('\n');
  }

  post(body: unknown, headers: Record<string, string> = {}): Promise<Response> {
    return fetch(`${this.url}/playground/actions`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', ...headers },
      body: JSON.stringify(body),
    });
  }

  async act(action: Action): Promise<{ readonly key?: string }> {
    const response = await this.post(action);
    if (!response.ok) throw new Error(`${action.kind} failed: ${await response.text()}`);
    return (await response.json()) as { readonly key?: string };
  }

  async state(): Promise<PlaygroundState> {
    return (await (await fetch(`${this.url}/playground/state`)).json()) as PlaygroundState;
  }

  async stop(): Promise<void> {
    await this.prompt.end('SIGTERM');
    rmSync(this.#folder, { recursive: true, force: true, maxRetries: 20 });
  }

  #spawn(flags: readonly string[]): Conversation {
    const args = ['dev', '--commands', '--data', this.#folder, '--port-base', String(this.portBase)];
    return new Conversation(process.execPath, [program, ...args, ...quickFlags, ...flags], { NO_COLOR: '1' });
  }

  async #ready(): Promise<this> {
    const lines = await this.prompt
      .until((line) => line.startsWith('Try these'), 0)
      .catch(async (error: Error) => {
        await this.stop();
        throw error;
      });
    this.url = /Open the console: (\S+)/.exec(lines.join('\n'))?.[1] as string;
    return this;
  }
}
