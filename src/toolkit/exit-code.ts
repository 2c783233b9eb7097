/** `EXIT_CODE_HELP` and docs/reference/cli.md describe each exit code. */

/** Exit codes of commands that talk to a cluster. */
export const CLIENT_EXIT = {
  ok: 0,
  failed: 1,
  usage: 2,
  unknown: 3,
  absent: 4,
  conflict: 5,
  outputLost: 6,
} as const;

/** Exit codes of `server` and `dev`. */
export const SERVER_EXIT = {
  ok: 0,
  failed: 1,
  usage: 2,
  storage: 3,
  portInUse: 4,
  killed: 130,
} as const;

export const EXIT_CODE_HELP: string = `
Exit codes of client commands:
  0  the command succeeded
  1  the command failed; a single write was not applied, but an import, restore,
     rewind, or deletion or revert of a range keeps the changes that it has made
  2  the command line or the input is invalid; nothing was written, except for the
     rows that an import read before the error
  3  the outcome of the write is unknown; retry with the same --request-id
  4  the key is absent (get, touch and resolve)
  5  the key has unresolved siblings, or has changed since --context was read
  6  the command succeeded, but its output could not be written

Exit codes of server and dev:
  0  the node stopped on request
  1  the node failed or did not stop in time
  2  the command line or the configuration is invalid
  3  the storage failed, or is full, corrupt, rolled back or in use
  4  a port is in use, or the address cannot be bound
  130  a second signal interrupted the shutdown
`;

const causesMax = 10;

/** Returns an error followed by its chain of causes. */
export function causesOf(error: Error): readonly NodeJS.ErrnoException[] {
  const causes: Error[] = [];
  for (let at: unknown = error; at instanceof Error && causes.length < causesMax; at = at.cause)
    causes.push(at);
  return causes;
}

/** Chooses the exit code by searching the chain of causes for an error that an operator can act on. */
export function exitCodeOf(error: Error): number {
  for (const at of causesOf(error)) {
    const { code } = at;
    if (at.name === 'ConfigError' || at.name === 'JoinError') return SERVER_EXIT.usage;
    if (at.name === 'EngineError' || at.name === 'IdentityError') return SERVER_EXIT.storage;
    if (code === 'EADDRINUSE' || code === 'EADDRNOTAVAIL' || code === 'address-unavailable')
      return SERVER_EXIT.portInUse;
    if (at.message.includes('EADDRINUSE')) return SERVER_EXIT.portInUse;
    // `listen` fails this way for privileged ports (below 1024).
    if (code === 'EACCES' && at.syscall === 'listen') return SERVER_EXIT.portInUse;
    if (code === 'ENOSPC' || code === 'EROFS' || code === 'EIO') return SERVER_EXIT.storage;
  }
  return SERVER_EXIT.failed;
}
