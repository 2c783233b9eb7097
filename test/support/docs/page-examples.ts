/**
 * Runs a page's examples verbatim and in order, both shell commands and input to `kindred dev`. Nodes need time to detect changes,
 * so read-only commands are retried until their output matches the page.
 */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'vitest';
import { parse, stringify } from 'yaml';
import { freePortBase } from '../../../tools/free-ports.ts';
import { program } from '../clusters/program.ts';
import { devSettled } from '../clusters/settled.ts';
import { Conversation } from './conversation.ts';
import { Shell } from './shell.ts';
import { Bindings, mismatch, type TranscriptStep } from './transcript.ts';

const withinMs = 60_000;
const usualPorts = { client_port: 7400, peer_port: 7500, http_port: 7600 };

export interface PageOptions {
  /** The number of nodes that `kindred dev` starts, in each region if there are regions. */
  readonly nodes: number;
  /** The value of `--regions`. */
  readonly regions?: string;
  /** The number of nodes at the end of the page. Defaults to `nodes`. */
  readonly nodesMax?: number;
  /** The data directory used in the page. */
  readonly data: string;
  /** Starts the nodes with a page's `kindred server` command and its configuration file, instead of `kindred dev`. */
  readonly server?: ServerExample;
}

export interface ServerExample {
  readonly command: string;
  readonly config: string;
  /** The command that founds the cluster. */
  readonly init: string;
}

/** A cluster and a shell for one page. Translates the page's default ports and fixed directory to the cluster's own. */
export class PageExamples {
  readonly #page: PageOptions;
  readonly #portBase: number;
  readonly #data: string;
  readonly #cluster: Conversation;
  readonly #shell: Shell;
  readonly #bindings = new Bindings();

  private constructor(page: PageOptions, portBase: number) {
    this.#page = page;
    this.#portBase = portBase;
    this.#data = mkdtempSync(join(tmpdir(), 'kindred-page-'));
    this.#cluster = page.server === undefined ? this.#startDev() : this.#startServer(page.server);
    this.#shell = new Shell({
      KINDRED_ENDPOINT: `127.0.0.1:${portBase}`,
      NO_COLOR: '1',
      npm_config_loglevel: 'error',
      npm_config_update_notifier: 'false',
    });
  }

  static async start(page: PageOptions): Promise<PageExamples> {
    const examples = new PageExamples(page, await freePortBase(page.nodesMax ?? page.nodes));
    if (page.server === undefined)
      await examples.#cluster.until((line) => line.startsWith('Kindred is ready'), 0);
    else {
      const output = await examples.#shell.run(examples.#toCluster(`${page.server.init} --timeout 5m`));
      expect(output).toContain('founded the cluster');
    }
    await devSettled(examples.#portBase, page.nodes * (page.regions?.split(',').length ?? 1));
    return examples;
  }

  /** Returns the real address of a node that the page has at `address`. */
  endpointOf(address: string): string {
    return this.#toCluster(address);
  }

  async run(step: TranscriptStep): Promise<void> {
    if (step.prompt === 'cluster') await this.#runInCluster(step);
    else await this.#runInShell(step);
  }

  async stop(): Promise<void> {
    try {
      await this.#shell.stop();
    } finally {
      await this.#cluster.end('SIGTERM');
      rmSync(this.#data, { recursive: true, force: true });
    }
  }

  #startDev(): Conversation {
    const { nodes, regions } = this.#page;
    const flags = ['--nodes', String(nodes), '--data', this.#data, '--port-base', String(this.#portBase)];
    if (regions !== undefined) flags.push('--regions', regions);
    return new Conversation(process.execPath, [program, 'dev', '--commands', ...flags], { NO_COLOR: '1' });
  }

  #startServer({ command, config }: ServerExample): Conversation {
    const settings = parse(config);
    for (const member of settings.members) {
      for (const [name, usual] of Object.entries(usualPorts))
        member[name] = (member[name] ?? usual) - usualPorts.client_port + this.#portBase;
    }
    const [, file = ''] = /--config (\S+)/.exec(command) ?? [];
    writeFileSync(join(this.#data, file), stringify(settings));
    return new Conversation('bash', ['-c', `cd ${this.#data} && ${this.#toCluster(command)}`], {});
  }

  async #runInShell(step: TranscriptStep): Promise<void> {
    const deadlineMs = performance.now() + withinMs;
    for (;;) {
      const output = this.#toPage(await this.#shell.run(this.#toCluster(this.#bindings.apply(step.command))));
      const bindings = this.#bindings.copy();
      const problem = mismatch(step.expected, output, bindings);
      if (problem === undefined) {
        this.#bindings.replaceWith(bindings);
        return;
      }
      if (mayBeRepeated(step) && performance.now() < deadlineMs) continue;
      expect.fail([step.command, problem, 'printed:', output].join('\n'));
    }
  }

  /** Expects the page's lines in order, and allows node logs between them. */
  async #runInCluster(step: TranscriptStep): Promise<void> {
    let from = this.#cluster.lines.length;
    this.#cluster.say(step.command);
    for (const expected of step.expected) {
      from += (await this.#cluster.until((line) => line === expected, from)).length + 1;
    }
  }

  #toCluster(text: string): string {
    return (
      text
        .replaceAll(/(?<=[:@.\d]):(7[456])(\d\d)\b/g, (_, kind: string, index: string) => {
          return `:${this.#portBase + 100 * (Number(kind) - 74) + Number(index)}`;
        })
        .replaceAll(this.#page.data, this.#data)
        // A background job must be the node itself, so that it receives the shell's signals.
        .replace(/^(?:npx )?kindred server/, 'exec kindred server')
        // The bundle starts several times faster. tour.test.ts runs the real npx.
        .replaceAll(/npx kindred|(?<=^|^exec |\$\(|\| )kindred(?= )/g, `${process.execPath} ${program}`)
    );
  }

  #toPage(text: string): string {
    return text.replaceAll(/127\.0\.0\.1:(\d+)/g, (whole, port: string) => {
      const index = Number(port) - this.#portBase;
      return index >= 0 && index < 300 ? `127.0.0.1:${7400 + index}` : whole;
    });
  }
}

/**
 * Allows retries only for read-only commands and for those that are rejected until the nodes detect a failure. A listing over HTTP
 * is retried because a busy node ends the page early.
 */
function mayBeRepeated({ command }: TranscriptStep): boolean {
  return (
    /^(npx )?kindred (status|get|divergence|repair|region wait|cluster (status|plan|recover))/.test(
      command,
    ) || /^curl -s "\$KEYS\?[^"]*"$/.test(command)
  );
}
