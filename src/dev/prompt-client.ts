/** Runs client commands typed at the `kindred dev` prompt, such as `get` and `put`, against the development cluster. */

import { Readable } from 'node:stream';
import { ClusterClient } from '../toolkit/client/client.ts';
import { connectionSettings } from '../toolkit/client/connection-settings.ts';
import { CallFailure } from '../toolkit/client/failure.ts';
import { failureText } from '../toolkit/output/failure-text.ts';
import { type Terminal, UsageError } from '../toolkit/output/terminal.ts';
import { clientName, type DevCertificates } from './dev-certificates.ts';

/** Runs a `kindred` command line in this process, and returns its exit code. */
export type RunCommandLine = (args: readonly string[], terminal: Terminal) => Promise<number>;

export interface PromptClientParts {
  readonly terminal: Terminal;
  readonly runCommandLine: RunCommandLine;
  /** Undefined if the cluster doesn't use TLS. */
  readonly certificates: DevCertificates | undefined;
  /** The client addresses of the nodes that are ready. `via` limits them to a node or a region. */
  readonly endpoints: (via?: string) => readonly string[];
  readonly write: (text: string) => void;
  /** Resolves when all output passed to `write` has been flushed. */
  readonly drained: () => Promise<void>;
}

const callMs = 5_000;
/** Splits output into chunks, because the log drops any single write that is larger than its buffer. */
const piecePattern = /.{1,32768}/gsu;

export class PromptClient {
  readonly #parts: PromptClientParts;

  constructor(parts: PromptClientParts) {
    this.#parts = parts;
  }

  /** Runs a command, and resolves when all its output is written. `via` is the node or the region to send it to. */
  async run(words: readonly string[], via?: string): Promise<void> {
    const { terminal, runCommandLine, write, drained } = this.#parts;
    const options = words.includes('--') ? words.slice(0, words.indexOf('--')) : words;
    if (options.includes('--watch') || options.includes('-w'))
      throw new UsageError(
        '--watch would block this prompt. Omit it, or run the command in another terminal',
      );
    if (words[0] === 'put' && words.includes('-'))
      throw new UsageError('the prompt has no standard input. Type the value, or use --file PATH');
    let written = Promise.resolve();
    const print = (text: string | Uint8Array): void => {
      for (const [piece] of Buffer.from(text).toString().matchAll(piecePattern))
        written = written.then(drained).then(() => write(piece));
    };
    await runCommandLine(words, {
      stdin: Readable.from([]),
      out: print,
      outTaken: () => written,
      err: print,
      // Values are printed on the same stream as the log, so they must end with a line break and never contain raw bytes.
      outIsTerminal: true,
      errIsTerminal: false,
      columns: terminal.outIsTerminal ? terminal.columns : Number.POSITIVE_INFINITY,
      environment: this.#environment(via),
    });
    await written;
  }

  /** Calls `use` with a client that connects to the nodes that are ready. */
  async withClient<Result>(use: (client: ClusterClient) => Promise<Result>): Promise<Result> {
    const client = await this.connect();
    try {
      return await use(client);
    } finally {
      client.close();
    }
  }

  /** Returns a client for the nodes that are ready, which the caller must close. */
  async connect(): Promise<ClusterClient> {
    const { endpoints, tls, token } = await connectionSettings({ endpoint: [] }, this.#environment());
    return new ClusterClient(endpoints, { timeoutMs: callMs, tls, token });
  }

  errorText(error: Error): string {
    if (!(error instanceof CallFailure)) return `error: ${error.message}`;
    const whenUnknown = 'to see whether the change has started, type: cluster status';
    const text = failureText(error, { flags: {}, whenUnknown });
    if (error.code !== 'UNAUTHENTICATED' && error.code !== 'PERMISSION_DENIED') return text.trimEnd();
    const advice =
      this.#parts.certificates === undefined
        ? "restart kindred dev with an administrator's token in KINDRED_TOKEN"
        : `the prompt signs in as "${clientName}". To make that identity an administrator, type this with the file of an ` +
          `administrator's token: access identity ${clientName} --role admin --token @FILE`;
    return `${text}  what to do: ${advice}`;
  }

  #environment(via?: string): Terminal['environment'] {
    const { terminal, certificates } = this.#parts;
    const endpoints = this.#parts.endpoints(via);
    if (endpoints.length === 0) {
      throw new UsageError(
        via === undefined
          ? 'no node is running. Start one first, for example: start n1'
          : `${via} is not ready for requests. To see the nodes, type: status`,
      );
    }
    return {
      NO_COLOR: '1',
      KINDRED_ENDPOINT: endpoints.join(','),
      KINDRED_TOKEN: terminal.environment['KINDRED_TOKEN'],
      ...certificates?.clientEnvironment,
    };
  }
}
