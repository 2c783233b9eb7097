import { existsSync, lstatSync, mkdirSync, readlinkSync, statSync } from 'node:fs';
import { dirname } from 'node:path';

/**
 * Makes the directory `path` and its missing parents. Throws the error of `mkdir` for the first one that cannot be made.
 *
 * This does not use Node's `recursive`. That never returns if the parent exists but allows no children (`/proc`), and on a
 * read-only file system it reports "no such file".
 */
export function makeDirectory(path: string): void {
  if (statSync(path, { throwIfNoEntry: false })?.isDirectory() === true) return;
  const parent = dirname(path);
  if (parent !== path) makeDirectory(parent);
  if (lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true && !existsSync(path)) {
    // `mkdir` would report "file already exists". Usually a disk is not mounted.
    const message = `${path} is a link to ${readlinkSync(path)}, which does not exist`;
    throw Object.assign(new Error(message), { code: 'ENOENT' });
  }
  try {
    mkdirSync(path);
  } catch (error) {
    // Nodes that start together have a parent directory in common, and another one may just have made it.
    if (statSync(path, { throwIfNoEntry: false })?.isDirectory() !== true) throw error;
  }
}
