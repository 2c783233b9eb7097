/**
 * How every engine handles errors. They are described in terms that a person can act on, and the engine stops for good at the
 * first failed write. After a failed fsync the kernel may have dropped the dirty pages and report success for the next fsync
 * (fsyncgate, Rebello et al., USENIX ATC 2020), so nothing after it could be trusted.
 */

import { EngineError, type EngineErrorCode } from '../engine.ts';

/** Turns any error of an engine's library into an EngineError that says where it happened and what to do. */
export function engineError(
  cause: unknown,
  doing: string,
  path: string,
  knownCode?: EngineErrorCode,
): EngineError {
  if (cause instanceof EngineError) return cause;
  const text = describe(cause);
  const code = knownCode ?? codeOf(text);
  const known =
    code === 'io-error' ? causesOutsideTheDisk.find(({ pattern }) => pattern.test(text)) : undefined;
  return new EngineError(code, `${doing} ${path} failed: ${text}. ${known?.advice ?? adviceFor(code)}`, {
    cause,
  });
}

/** The error for files that cannot be parsed. `detail` says which one and what is wrong. */
export function corruptError(path: string, detail: string): EngineError {
  return new EngineError('damaged', `the store in ${path} is damaged: ${detail}. ${adviceFor('damaged')}`);
}

/** Why a store stopped, in a few words for the beginning of a sentence. The message of the error says the rest. */
export function stoppedBecause({ code }: EngineError): string {
  switch (code) {
    case 'set-back':
    case 'outdated':
    case 'left-behind':
      // The disk is healthy.
      return 'this store may not go on';
    case 'closed':
      return 'the store is closed';
    default:
      return 'the disk failed';
  }
}

/** Whether an engine may still be used, and if not, why. One per engine. */
export class FailStop {
  readonly #path: string;
  #error: EngineError | undefined;

  constructor(path: string) {
    this.#path = path;
  }

  /** Throws if the engine has failed or is closed. */
  check(): void {
    if (this.#error !== undefined) throw this.#error;
  }

  /** Records and returns the first failure. Later calls also return the first one, because it explains the others. */
  fail(cause: unknown, doing: string): EngineError {
    this.#error ??= engineError(cause, doing, this.#path);
    return this.#error;
  }

  /** Like `fail`, if the reason still has to be found out. Nothing is accepted meanwhile. */
  async failWith(reason: Promise<unknown>, doing: string): Promise<EngineError> {
    if (this.#error !== undefined) return this.#error;
    const stopped = new EngineError('io-error', `${doing} ${this.#path} has failed`);
    this.#error = stopped;
    const error = engineError(await reason, doing, this.#path);
    if (this.#error === stopped) this.#error = error;
    return this.#error;
  }

  /** Refuses everything from now on. False: it was already closed. */
  close(): boolean {
    if (this.#error?.code === 'closed') return false;
    this.#error = new EngineError('closed', `the store in ${this.#path} is closed`);
    return true;
  }
}

/** Input and output errors with a healthy disk. */
const causesOutsideTheDisk: readonly { readonly pattern: RegExp; readonly advice: string }[] = [
  {
    pattern: /\((EROFS|EACCES|EPERM)\)|read-only file system|permission denied/i,
    advice:
      'Let this user write there (owner, mode, read-only mount), or give the node another data directory',
  },
  {
    pattern: /\((EEXIST|ENOTDIR)\)|not a directory/i,
    advice: 'It is a file or lies in one: give the node another data directory (storage.path, --data)',
  },
  {
    pattern: / is a link to .*, which does not exist/,
    advice: 'Mount the disk that the link leads to, or correct the link. The data may be there',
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
      return 'Make room on the disk, then start the node again: what it acknowledged is stored';
    case 'damaged':
      return (
        'Empty the data directory (or give the node another one) and start it: it returns as a new replica and is rebuilt ' +
        'from its peers. Keep a copy of the directory if this was the only replica'
      );
    case 'io-error':
      return 'Look at the disk (dmesg, smartctl), then start the node again';
    case 'locked':
    case 'other-engine':
    case 'set-back':
    case 'outdated':
    case 'left-behind':
    case 'closed':
      return '';
  }
}
