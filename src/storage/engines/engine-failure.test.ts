import { expect, test } from 'vitest';
import { engineError, stoppedBecause } from './engine-failure.ts';

test.for([
  ['IO error: /data/lsm/000005.log: Too many open files', /EMFILE.*ulimit -n/],
  ['IO error: /data/lsm/000005.log: No file descriptors available', /EMFILE.*ulimit -n/],
  ["ENFILE: file table overflow, open '/data/1.values'", /fs\.file-max/],
] as const)('"%s" is not blamed on the disk', ([text, advice]) => {
  for (const knownCode of [undefined, 'damaged'] as const) {
    const error = engineError(new Error(text), 'opening', '/data', knownCode);
    expect(error).toMatchObject({ code: 'io-error', message: expect.stringMatching(advice) });
    expect(stoppedBecause(error)).toBe('the node ran out of file descriptors');
  }
});

test.for(['corruption', 'no space left', 'too many open files', 'permission denied'])(
  'a directory named "%s" does not change the kind of an error',
  (name) => {
    for (const file of [`/srv/${name}`, `/srv/${name}/lock`, `/srv/${name}/lsm/CURRENT`]) {
      const error = engineError(new Error(`EIO: i/o error, open '${file}'`), 'opening', `/srv/${name}/lsm`);
      expect(error).toMatchObject({ code: 'io-error', message: expect.stringContaining('Check the disk') });
    }
  },
);
