import { expect, test, vi } from 'vitest';
import { Output, type OutputDependencies } from './output.ts';

test('a listener that is added during a socket write runs once, after its own frames are written', () => {
  const writes: (() => void)[] = [];
  const socket = {
    write: (_: Uint8Array, written: () => void) => writes.push(written) > 0,
    writableLength: 1,
    destroyed: false,
  } as unknown as OutputDependencies['socket'];
  const output = new Output({ socket, flushLater: () => {}, guard: { data: () => {} } });
  output.settingsAck();
  output.flush();

  const listener = vi.fn();
  output.settingsAck();
  output.onceFlushed(listener);
  output.flush();
  expect(writes).toHaveLength(2);
  writes[0]?.();
  expect(listener).not.toHaveBeenCalled();
  writes[1]?.();
  expect(listener).toHaveBeenCalledOnce();
});
