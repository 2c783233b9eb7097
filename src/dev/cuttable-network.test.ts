import { expect, test, vi } from 'vitest';
import { PeerLinks } from './cuttable-network.ts';

const frame = Uint8Array.of(1);

/** Dials port 7501, which is routed through port 9000, while `cutPorts` are cut. */
function dialed(...cutPorts: number[]) {
  const inner = {
    send: vi.fn(() => true),
    onFrame: vi.fn(),
    onDrain: vi.fn(),
    onClose: vi.fn(),
    close: vi.fn(),
  };
  const dial = vi.fn(() => inner);
  const links = new PeerLinks();
  const cut = (...ports: number[]) => links.update({ sequence: 1, cutPorts: ports, routes: { 7501: 9000 } });
  cut(...cutPorts);
  const stream = links.wrap({ dial, listen: vi.fn() }).dial({ host: '127.0.0.1', port: 7501 }, 'data');
  const received: Uint8Array[] = [];
  stream.onFrame((each) => received.push(each));
  const closed = new Promise((resolve) => stream.onClose(resolve));
  return {
    inner,
    dial,
    cut,
    stream,
    received,
    closed,
    arrive: () => inner.onFrame.mock.lastCall?.[0](frame),
  };
}

test('a stream follows its route, and ignores the cut of another peer', async () => {
  const { inner, dial, stream, received, closed, arrive } = dialed(7502);
  expect(dial).toHaveBeenCalledWith({ host: '127.0.0.1', port: 9000 }, 'data');
  stream.send(frame);
  arrive();
  expect(inner.send).toHaveBeenCalledWith(frame);
  expect(received).toEqual([frame]);
  stream.close();
  inner.onClose.mock.lastCall?.[0](undefined);
  expect(await closed).toBeUndefined();
});

test('a cut silently drops frames in both directions, and healing resets the stream', async () => {
  const { inner, cut, stream, received, closed, arrive } = dialed();
  cut(7501);
  expect(stream.send(frame)).toBe(true);
  arrive();
  expect(inner.send).not.toHaveBeenCalled();
  expect(received).toEqual([]);
  cut();
  expect(await closed).toMatchObject({ code: 'reset' });
});

test('a stream that is dialed during a cut never connects', async () => {
  const { dial, cut, closed } = dialed(7501);
  cut();
  expect(await closed).toMatchObject({ code: 'unreachable' });
  expect(dial).not.toHaveBeenCalled();
});
