/**
 * Gives LevelDB the smallest write buffers and tables that it accepts, and keeps some iterators open for as long as they would be
 * in a large store. Nodes of any release can load this module with `--import`.
 */

import { ClassicLevel } from 'classic-level';

const tiny = { writeBufferSize: 64 * 1024, maxFileSize: 2 ** 20, cacheSize: 64 * 1024 };
const lingerMs = 10_000;

const prototype = ClassicLevel.prototype as unknown as {
  readonly status: string;
  _open(options: object): Promise<void>;
  _iterator(options: object): { _close(): Promise<void> };
};
const { _open, _iterator } = prototype;

prototype._open = function (options) {
  return _open.call(this, { ...options, ...tiny });
};

let isLingering = false;

prototype._iterator = function (options) {
  const iterator = _iterator.call(this, options);
  if (isLingering) return iterator;
  isLingering = true;
  const close = iterator._close.bind(iterator);
  iterator._close = async () => {
    setTimeout(() => {
      isLingering = false;
      // Closing the database closes its iterators.
      if (this.status === 'open') void close();
    }, lingerMs).unref();
  };
  return iterator;
};
