/** What the exit code of each command means. `--help` and docs/reference/cli.md describe them for users. */

/** Exit codes of commands that talk to a cluster. */
export const CLIENT_EXIT = {
  ok: 0,
  /** It failed, and for a write: nothing was changed. */
  failed: 1,
  /** The command line is wrong; nothing was sent. */
  usage: 2,
  /** A write was sent, and nobody knows whether it happened. */
  unknown: 3,
  /** `get`: the key holds nothing. */
  absent: 4,
  /** The key holds several versions, and nothing chose among them. */
  conflict: 5,
  /** The command was carried out, and its answer could not be written to standard output. */
  outputLost: 6,
} as const;

/** Exit codes of `server` and `dev`. */
export const SERVER_EXIT = {
  ok: 0,
  failed: 1,
  /** The command line or the configuration is wrong. */
  usage: 2,
  /** The disk failed or is full, the data are damaged, or another process has them open. */
  storage: 3,
  /** A port is in use. */
  portInUse: 4,
  /** A second signal came before everything had stopped. */
  killed: 130,
} as const;

/** The table below the help of the program. */
export const EXIT_CODE_HELP: string = `
Exit codes of client commands:
  0  the command succeeded
  1  the command failed; a write was not applied
  2  the command line is invalid; nothing was sent
  3  the outcome of the write is unknown; retry with the same --request-id
  4  the key is absent (get, touch and resolve)
  5  the key has unresolved siblings
  6  the command succeeded, but its output could not be written

Exit codes of server and dev:
  0  the node stopped on request
  1  the node failed or did not stop in time
  2  the command line or the configuration is invalid
  3  the storage failed, or is full, corrupt, rolled back or in use
  4  a port is in use, or the address cannot be bound
  130  a second signal interrupted the shutdown
`;
