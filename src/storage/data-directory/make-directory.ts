import { existsSync, lstatSync, mkdirSync, readlinkSync, statSync } from 'node:fs';
import { dirname } from 'node:path';

/**
 * Creates `path` and its missing parents, and throws the first `mkdir` error. Node's `recursive` option is not used, for two
 * reasons. It hangs under a directory such as `/proc`, where nothing can be created. It also reports a misleading "no such file"
 * error on a read-only file system.
 */
export function makeDirectory(path: string): void {
  if (statSync(path, { throwIfNoEntry: false })?.isDirectory() === true) return;
  const parent = dirname(path);
  if (parent !== path) makeDirectory(parent);
  if (lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true && !existsSync(path)) {
    // `mkdir` would report "file already exists". The usual cause is an unmounted disk.
    const message = `${path} is a link to ${readlinkSync(path)}, which does not exist`;
    throw Object.assign(new Error(message), { code: 'ENOENT' });
  }
  try {
    mkdirSync(path);
  } catch (error) {
    // Another node that is starting at the same time may have just created a shared parent directory.
    if (statSync(path, { throwIfNoEntry: false })?.isDirectory() !== true) throw error;
  }
}
