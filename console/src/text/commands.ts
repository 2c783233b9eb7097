/** Builds the CLI commands that the pages offer for pasting. */

import { shellCommand } from '../../../src/core/shell-words.ts';

export interface Connection {
  /** The origin of the HTTP API, followed by the path prefix of a proxy, if any. */
  readonly origin: string;
  /** The gRPC address of a node. */
  readonly endpoint: string;
  readonly needsToken: boolean;
  /** The words that start the CLI. */
  readonly program: string;
}

export function usesTls({ origin }: Connection): boolean {
  return origin.startsWith('https:');
}

/** The CLI reads `KINDRED_TOKEN` from the environment, which keeps the token out of the process list. */
export function cliCommand(connection: Connection, command: string, words: readonly string[]): string {
  const endpoint = `${usesTls(connection) ? 'kindreds://' : ''}${connection.endpoint}`;
  return `${connection.program} ${shellCommand([command, '--endpoint', endpoint, ...words])}`;
}
