/**
 * Gives LevelDB the smallest write buffers and tables that it accepts, and keeps some iterators open for as long as they would be
 * in a large store. Nodes of any release can load this module with `--import`.
 */

import { ClassicLevel } from 'classic-level';

const tiny = { writeBufferSize: 64 * 1024, maxFileSize: 2 ** 20, cacheSize: 64 * 1024 };
const lingerMs = 10_000;

const prototype = ClassicLevel.prototype as unknown as {
  _close(): Promise<void>;
  _open(options: object): Promise<void>;
  _iterator(options: object): { _close(): Promise<void> };
};
const { _open, _iterator, _close } = prototype;

prototype._open = function (options) {
  return _open.call(this, { ...options, ...tiny });
};

/** Closes the iterator that is being kept open, if there is one. */
let closeLingering: (() => Promise<void>) | undefined;

async function endLingering(): Promise<void> {
  const close = closeLingering;
  closeLingering = undefined;
  await close?.();
}

prototype._iterator = function (options) {
  const iterator = _iterator.call(this, options);
  const close = iterator._close.bind(iterator);
  iterator._close = async () => {
    if (closeLingering !== undefined) return await close();
    closeLingering = close;
    setTimeout(() => void endLingering(), lingerMs).unref();
  };
  return iterator;
};

// The binding aborts the process if a database is closed before its iterators.
prototype._close = async function () {
  await endLingering();
  await _close.call(this);
};
