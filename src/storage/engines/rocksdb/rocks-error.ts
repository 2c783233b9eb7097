import { EngineError } from '../../engine.ts';
import { corruptError, engineError, withoutPath } from '../engine-failure.ts';

/** RocksDB reports a missing table as an I/O error, and some I/O errors at startup as corruption. */
export function rocksError(cause: unknown, doing: string, folder: string): EngineError {
  if (cause instanceof EngineError) return cause;
  const text = (cause as Error).message;
  const words = withoutPath(text, folder);
  const isIoError = words.includes('IO error');
  if (isIoError ? /\.sst: No such file/.test(words) : /corrupt/i.test(words))
    return corruptError(folder, text);
  const error = engineError(cause, doing, folder);
  return error.code === 'damaged' ? engineError(cause, doing, folder, 'io-error') : error;
}
