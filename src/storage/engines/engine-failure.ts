/**
 * Error handling shared by all engines. An engine stops permanently at its first failed write, because after a failed fsync the
 * kernel may drop the dirty pages and report success for the next fsync (fsyncgate, Rebello et al., USENIX ATC 2020).
 */

import { dirname } from 'node:path';
import { raiseDescriptorLimit } from '../../config/descriptor-budget.ts';
import { EngineError, type EngineErrorCode } from '../engine.ts';

export const corruptionAdvice: string =
  "Don't delete the directory. If other nodes have replicas of all its data, move the whole data directory away, and start the node " +
  'with an empty data directory to rebuild it from them. Otherwise, add --salvage-into NEW_DIRECTORY to the command to copy ' +
  'what can be saved';

/** Wraps a library error in an EngineError that includes the operation, the path and advice for the operator. */
export function engineError(
  cause: unknown,
  doing: string,
  path: string,
  knownCode?: EngineErrorCode,
): EngineError {
  if (cause instanceof EngineError) return cause;
  const text = describe(cause);
  const words = withoutPath(text, path);
  // A file that couldn't be opened is not corrupt, and the advice for corruption would make the operator discard a healthy store.
  const code = outOfDescriptors.test(words) ? 'io-error' : (knownCode ?? codeOf(words));
  const known =
    code === 'io-error' ? causesOutsideTheDisk.find(({ pattern }) => pattern.test(words)) : undefined;
  return new EngineError(code, `${doing} ${path} failed: ${text}. ${known?.advice ?? adviceFor(code)}`, {
    cause,
  });
}

/** Removes `path` and its parent from an error message, so that a directory named `corrupt-copy` doesn't decide the kind of error. */
export function withoutPath(message: string, path: string): string {
  return [path, dirname(path)].reduce(
    (text, folder) => text.replaceAll(`${folder}/`, '/').replaceAll(`'${folder}'`, "''"),
    message,
  );
}

/** Returns the error for a corrupt file. `detail` describes the problem. */
export function corruptError(path: string, detail: string): EngineError {
  return new EngineError('damaged', `the store in ${path} is corrupt: ${detail}. ${adviceFor('damaged')}`);
}

/** Returns a short reason why the store stopped, for use as a prefix to the error's message. */
export function stoppedBecause({ code, message }: EngineError): string {
  switch (code) {
    case 'set-back':
    case 'outdated':
    case 'left-behind':
      // The disk is healthy.
      return 'this store cannot continue';
    case 'closed':
      return 'the store is closed';
    default:
      return outOfDescriptors.test(message) ? 'the node ran out of file descriptors' : 'the disk failed';
  }
}

/** Tracks whether an engine has failed or been closed. */
export class FailStop {
  readonly #path: string;
  #error: EngineError | undefined;

  constructor(path: string) {
    this.#path = path;
  }

  check(): void {
    if (this.#error !== undefined) throw this.#error;
  }

  /** Returns the error for a failed read, which doesn't stop the engine. If the engine has stopped, that is the likely cause. */
  readError(cause: unknown): EngineError {
    return this.#error ?? engineError(cause, 'reading from', this.#path);
  }

  /** Records a failure and returns the first error recorded, because later failures are usually caused by the first. */
  fail(cause: unknown, doing: string): EngineError {
    this.#error ??= engineError(cause, doing, this.#path);
    return this.#error;
  }

  /** Like `fail`, but the cause is determined asynchronously. The engine rejects operations while it waits for the cause. */
  async failWith(reason: Promise<unknown>, doing: string): Promise<EngineError> {
    if (this.#error !== undefined) return this.#error;
    const stopped = new EngineError('io-error', `${doing} ${this.#path} has failed`);
    this.#error = stopped;
    const error = engineError(await reason, doing, this.#path);
    if (this.#error === stopped) this.#error = error;
    return this.#error;
  }

  /** Rejects all further operations. Returns false if the engine was already closed. */
  close(): boolean {
    if (this.#error?.code === 'closed') return false;
    this.#error = new EngineError('closed', `the store in ${this.#path} is closed`);
    return true;
  }
}

const outOfDescriptors = /\bE[MN]FILE\b|too many open files|no file descriptors available/i;

/** I/O errors that don't indicate a failing disk. */
const causesOutsideTheDisk: readonly { readonly pattern: RegExp; readonly advice: string }[] = [
  {
    pattern: /\bENFILE\b|too many open files in system/i,
    advice:
      'The system has run out of file descriptors (ENFILE). Raise its limit (sysctl fs.file-max), then restart the node',
  },
  {
    pattern: outOfDescriptors,
    advice: `The process has run out of file descriptors (EMFILE). ${raiseDescriptorLimit}`,
  },
  {
    pattern: /\((EROFS|EACCES|EPERM)\)|read-only file system|permission denied/i,
    advice:
      'Give this user write access (check the owner, the mode and the mount options), or use another data directory',
  },
  {
    pattern: /\((EEXIST|ENOTDIR)\)|not a directory/i,
    advice: 'The path or one of its parents is a file. Use another data directory (storage.path, --data)',
  },
  {
    pattern: / is a link to .*, which does not exist/,
    advice: 'Mount the disk that the link points to, or correct the link. The data may still be on that disk',
  },
];

function describe(cause: unknown): string {
  const parts: string[] = [];
  for (let error = cause; error !== undefined && parts.length < 5; ) {
    if (!(error instanceof Error)) {
      parts.push(String(error));
      break;
    }
    const code = (error as { code?: unknown }).code;
    parts.push(typeof code === 'string' ? `${error.message} (${code})` : error.message);
    error = error.cause;
  }
  return parts.join(': ');
}

function codeOf(text: string): EngineErrorCode {
  if (/no space left|ENOSPC|MDB_MAP_FULL|disk quota exceeded|EDQUOT/i.test(text)) return 'disk-full';
  if (/LEVEL_LOCKED/.test(text)) return 'locked';
  if (
    /corruption|MDB_(CORRUPTED|INVALID|PAGE_NOTFOUND|VERSION_MISMATCH|INCOMPATIBLE|BAD_TXN|BAD_DBI)/i.test(
      text,
    )
  ) {
    return 'damaged';
  }
  if (/NOT_OPEN|closed database/.test(text)) return 'closed';
  return 'io-error';
}

function adviceFor(code: EngineErrorCode): string {
  switch (code) {
    case 'disk-full':
      return 'Free up disk space, then restart the node. No acknowledged write was lost';
    case 'damaged':
      return corruptionAdvice;
    case 'io-error':
      return 'Check the disk (dmesg, smartctl), then restart the node';
    case 'locked':
    case 'other-engine':
    case 'older-members':
    case 'set-back':
    case 'outdated':
    case 'left-behind':
    case 'closed':
      return '';
  }
}
