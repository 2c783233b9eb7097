/** Reads and writes a repository's objects, which are compressed with gzip and then encrypted with age. */

import { hash } from 'node:crypto';
import { gunzipSync, gzipSync } from 'node:zlib';
import { CommandError, UsageError } from '../../toolkit/output/terminal.ts';
import { headerDefaults } from '../backup-folder.ts';
import { backupsIn, type Chain, type ListedBackup, manifestsFolder, namedBackup } from '../core/chains.ts';
import { type BackupKey, keyFileVariable } from './backup-key.ts';
import type { RepositoryManifest, StoredObject } from './manifest.ts';
import { type ObjectStore, UnreadableObject } from './object-store.ts';

/** An object is missing, or isn't what was written. */
export class CorruptBackup extends UsageError {}

/** An object may be intact, but the storage doesn't return it. */
export class UnreadableBackup extends CorruptBackup {}

/** Higher levels would double the CPU time of a full backup. */
const compression = { level: 1 };
const checksumDigits = 16;

export class Repository {
  /** The value of `--repo`. */
  readonly location: string;
  readonly store: ObjectStore;
  key: BackupKey | undefined;
  readonly #readKey: (() => Promise<BackupKey>) | undefined;

  constructor(
    location: string,
    store: ObjectStore,
    key: BackupKey | undefined,
    readKey?: () => Promise<BackupKey>,
  ) {
    this.location = location;
    this.store = store;
    this.key = key;
    this.#readKey = readKey;
  }

  /** Reads the key file again. Don't call this during a backup. Throws UsageError. */
  async reloadKey(): Promise<void> {
    if (this.#readKey !== undefined) this.key = await this.#readKey();
  }

  /** Lists the backups, newest first. */
  async backups(): Promise<ListedBackup[]> {
    return backupsIn((await this.store.list(manifestsFolder)).map(({ name }) => name));
  }

  /** Throws CorruptBackup, or UsageError if the key is wrong. */
  async readManifest(backup: ListedBackup): Promise<RepositoryManifest> {
    const { name, isEncrypted } = backup;
    if (isEncrypted && this.key === undefined)
      throw new UsageError(
        `the backups in ${this.location} are encrypted: set ${keyFileVariable} to the path of their key file`,
      );
    // Anyone who can write to the storage could have planted an unencrypted backup.
    if (!isEncrypted && this.key !== undefined)
      throw new UsageError(
        `the backups in ${this.location} are not encrypted: unset ${keyFileVariable}, or use another repository`,
      );
    const text = (await this.read({ name, sha256: backup.checksum })).toString();
    const manifest = {
      ...headerDefaults,
      identity: { nodes: {} },
      ...JSON.parse(text),
    } as RepositoryManifest;
    if (manifest.kindredRepository !== 1)
      throw new UsageError(`${this.#place(name)} requires a newer release of kindred`);
    if (Date.parse(manifest.begun) !== backup.begunMs || Date.parse(manifest.finished) !== backup.finishedMs)
      throw new CorruptBackup(`${this.#place(name)} has been renamed`);
    return manifest;
  }

  /** Makes a backup visible. */
  async writeManifest(chain: Chain, manifest: RepositoryManifest): Promise<ListedBackup> {
    const stored = await this.#seal(Buffer.from(`${JSON.stringify(manifest)}\n`));
    const isComplete = manifest.missing === undefined && manifest.incomplete === undefined;
    const backup = namedBackup({
      chain,
      begunMs: Date.parse(manifest.begun),
      finishedMs: Date.parse(manifest.finished),
      checksum: hash('sha256', stored).slice(0, checksumDigits),
      isProven: isComplete && manifest.buckets.every(({ unproven }) => unproven === null),
      isComplete,
      isEncrypted: this.key !== undefined,
    });
    await this.#put(backup.name, stored);
    return backup;
  }

  /** Adds the extensions that say how an object is stored. */
  objectName(stem: string): string {
    return `${stem}.gz${this.key === undefined ? '' : '.age'}`;
  }

  async write(name: string, content: Uint8Array): Promise<StoredObject> {
    const stored = await this.#seal(content);
    await this.#put(name, stored);
    return { name, bytes: stored.length, sha256: hash('sha256', stored) };
  }

  /** Returns an object's content. Throws CorruptBackup, or UsageError if the key is wrong. */
  async read(object: Omit<StoredObject, 'bytes'>): Promise<Buffer> {
    const stored = await this.download(object);
    const compressed = await this.key?.decrypt(stored).catch((cause: Error) => {
      throw new UsageError(
        `the key in ${keyFileVariable} cannot decrypt ${this.#place(object.name)}: use the key file that the backup was made with`,
        { cause },
      );
    });
    return gunzipSync(compressed ?? stored);
  }

  /** Returns an object's stored bytes. `sha256` may be a prefix of the checksum. Throws CorruptBackup. */
  async download({ name, sha256 }: Omit<StoredObject, 'bytes'>): Promise<Uint8Array> {
    const stored = await this.store.get(name).catch((cause) => {
      throw cause instanceof UnreadableObject ? new UnreadableBackup(cause.message, { cause }) : cause;
    });
    if (stored === undefined) throw new CorruptBackup(`${this.#place(name)} is missing`);
    if (!hash('sha256', stored).startsWith(sha256))
      throw new CorruptBackup(`${this.#place(name)} does not match its checksum`);
    return stored;
  }

  async #seal(content: Uint8Array): Promise<Uint8Array> {
    const compressed = gzipSync(content, compression);
    return (await this.key?.encrypt(compressed)) ?? compressed;
  }

  async #put(name: string, stored: Uint8Array): Promise<void> {
    await this.store.put(name, stored);
    const readBack = await this.store.get(name);
    if (readBack !== undefined && Buffer.compare(readBack, stored) === 0) return;
    await this.store.delete(name);
    const problem = readBack === undefined ? 'was missing' : 'was corrupt';
    throw new CommandError(`${this.#place(name)} ${problem} right after it was written. Check the storage`);
  }

  #place(name: string): string {
    return `${this.location.replace(/\/+$/, '')}/${name}`;
  }
}
