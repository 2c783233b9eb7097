/** Encrypts objects in the age format (https://age-encryption.org/v1). The library is loaded on demand. */

import { writeFile } from 'node:fs/promises';
import { readTextFile } from '../../config/text-file.ts';
import { UsageError } from '../../toolkit/output/terminal.ts';

export const keyFileVariable = 'KINDRED_BACKUP_KEY_FILE';

export interface BackupKey {
  /** The public key to which objects are encrypted. */
  readonly recipient: string;
  encrypt(bytes: Uint8Array): Promise<Uint8Array>;
  /** Rejects if the key is wrong or the bytes are corrupt. */
  decrypt(bytes: Uint8Array): Promise<Uint8Array>;
}

/** Writes a key file like that of `age-keygen`, and returns its public key. Throws UsageError. */
export async function createKeyFile(path: string): Promise<string> {
  const age = await import('age-encryption');
  const identity = await age.generateX25519Identity();
  const recipient = await age.identityToRecipient(identity);
  const text = `# public key: ${recipient}\n${identity}\n`;
  await writeFile(path, text, { flag: 'wx', mode: 0o600, flush: true }).catch(
    (cause: NodeJS.ErrnoException) => {
      const problem =
        cause.code === 'EEXIST'
          ? 'already exists, and backups may depend on it: choose another name'
          : `cannot be written: ${cause.message}`;
      throw new UsageError(`${path} ${problem}`, { cause });
    },
  );
  return recipient;
}

/** Reads an age identity file. Its first key encrypts, and all of its keys decrypt, so that keys can be rotated. Throws UsageError. */
export async function readKeyFile(path: string): Promise<BackupKey> {
  // Never echo a secret, whether it is in the file or was put in the variable by mistake.
  if (path.includes('AGE-SECRET-KEY-'))
    throw new UsageError(`${keyFileVariable} must be the path of the key file, not the key itself`);
  let text: string;
  try {
    text = readTextFile(path);
  } catch (cause) {
    throw new UsageError(`${keyFileVariable}: cannot read the key file: ${(cause as Error).message}`, {
      cause,
    });
  }
  const identities: string[] = [];
  for (const [index, line] of text
    .split('\n')
    .map((line) => line.trim())
    .entries()) {
    if (line === '' || line.startsWith('#')) continue;
    // Drop the library's error, which may quote the key.
    await backupKey([line]).catch(() => {
      throw new UsageError(
        `${keyFileVariable}: ${path} is not an age key file, because line ${index + 1} ${lineProblem(line)}`,
      );
    });
    identities.push(line);
  }
  if (identities.length === 0)
    throw new UsageError(
      `${keyFileVariable}: ${path} is not an age key file, because no line starts with AGE-SECRET-KEY-1. Use the file that the backups were made with`,
    );
  return await backupKey(identities);
}

export async function backupKey(identities: readonly string[]): Promise<BackupKey> {
  const age = await import('age-encryption');
  const decrypter = new age.Decrypter();
  for (const identity of identities) decrypter.addIdentity(identity);
  const recipient = await age.identityToRecipient(identities[0] ?? '');
  const encrypter = new age.Encrypter();
  encrypter.addRecipient(recipient);
  return {
    recipient,
    encrypt: (bytes) => encrypter.encrypt(bytes),
    decrypt: (bytes) => decrypter.decrypt(bytes),
  };
}

/** Never suggests a new key, because an operator who replaced the file would lose every backup. */
function lineProblem(line: string): string {
  if (/^(age-encryption\.org\/|-----BEGIN AGE ENCRYPTED)/.test(line))
    return 'starts an encrypted file. Decrypt it with "age --decrypt" first';
  if (/^age1/.test(line)) return 'is a public key. Use the secret key, which starts with AGE-SECRET-KEY-1';
  if (/^AGE-PLUGIN-/.test(line)) return 'needs an age plugin, which kindred does not support';
  if (/^AGE-SECRET-KEY-/i.test(line))
    return 'has a mistyped or incomplete key. Correct it from another copy of the file. A key is in uppercase, on a line of its own';
  return 'is neither a key that starts with AGE-SECRET-KEY-1 nor a comment that starts with #. Check the path, or correct that line';
}
