import { existsSync } from 'node:fs';

/**
 * Ends the process with `code`, without waiting for its other threads or running `exit` listeners. `process.exit` would flush
 * RocksDB's write buffer and join every thread, so a full or hung disk could block it forever. The engines are crash-safe.
 */
export function forceExit(code: number): void {
  // Node.js has no `_exit`, but `execve` also ends all threads. If `execve` fails, Node.js aborts the process.
  if (process.platform !== 'win32' && existsSync(process.execPath)) {
    const argv = [process.execPath, '--eval', `process.exitCode = ${code}`];
    process.execve?.(process.execPath, argv, { ...process.env, NODE_OPTIONS: '' });
  }
  process.kill(process.pid, 'SIGKILL');
}
