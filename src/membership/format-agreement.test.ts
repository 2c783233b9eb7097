import { beforeEach, expect, test } from 'vitest';
import { partial } from '../../test/support/fakes/partial.ts';
import type { Founding } from '../core/founding.ts';
import { type NodeId, nodeId } from '../core/identity.ts';
import { Hello } from '../gen/kindred/peer/v1/peer.ts';
import { silentLogger } from '../observe/log.ts';
import { FormatAgreement } from './format-agreement.ts';

/** The formats that are being saved, each with the function that completes the save. */
let storing: Map<number, () => void>;
let identity: {
  format: number;
  writtenFormat: number;
  openedAtMark: number;
  layoutWitnesses: NodeId[];
  founding: Founding;
  raiseFormat(format: number): Promise<void>;
  noteWrittenFormat(format: number): Promise<void>;
  onFormatStored(listener: (format: number) => void): void;
};
let stored: (format: number) => void;
let others: string[];
/** The handshake of `n2`, the only other node that is up. */
let handshake: Hello | undefined;
let news: Map<string, string>;
let agreement: FormatAgreement;
let founding: number;
let hasJoined: boolean;
let joined: PromiseWithResolvers<void>;

beforeEach(() => {
  storing = new Map();
  identity = {
    format: 1,
    writtenFormat: 0,
    openedAtMark: 1,
    layoutWitnesses: [nodeId('n2')],
    founding: 'upgraded',
    async raiseFormat(format) {
      this.format = format;
      await new Promise<void>((resolve) => storing.set(format, resolve));
      stored(format);
    },
    onFormatStored(listener) {
      stored = listener;
    },
    async noteWrittenFormat(format) {
      this.writtenFormat = format;
    },
  };
  others = ['n2'];
  handshake = undefined;
  news = new Map();
  founding = 1;
  hasJoined = false;
  joined = Promise.withResolvers();
  agreement = new FormatAgreement(
    {
      log: silentLogger(),
      identity,
      layout: partial({
        get others() {
          return others.map((id) => ({ id: nodeId(id) }));
        },
      }),
      peers: partial({
        joined: joined.promise,
        get hasJoined() {
          return hasJoined;
        },
        processOf: (node) => (node === 'n2' ? handshake : undefined),
        onViewChange: () => () => {},
        recheck: () => {},
      }),
      gossip: partial({
        state: { get: (node) => news.get(node), set: (_, value) => void news.set('n1', value) },
        onNews: () => {},
      }),
      closing: { isFormatWanted: false, wantFormat: () => {}, onFormatWanted: () => {} },
      onDemand: [],
      foundingFormat: (isLayoutAccepted) => (isLayoutAccepted ? founding : 1),
    },
    { generation: 10, forcedFormat: 3 },
  );
  agreement.start();
});

function handshakeOf(fields: Partial<Hello>): Hello {
  return Hello.fromPartial({ nodeId: 'n2', generation: 20, ...fields });
}

test('adopts the founding format only after the witnesses have accepted the layout', async () => {
  founding = 10;
  agreement.checkHandshake(handshakeOf({}));
  expect(agreement.writable).toBe(1);
  hasJoined = true;
  joined.resolve();
  await joined.promise;
  expect(agreement.writable).toBe(10);
});

test('announces a format only after it is on disk', async () => {
  agreement.checkHandshake(handshakeOf({ storageFormat: 2 }));
  agreement.checkHandshake(handshakeOf({ storageFormat: 3 }));
  expect(news.get('n1')).toBe('1 10');
  storing.get(2)?.();
  await expect.poll(() => news.get('n1')).toBe('2 10');
  storing.get(3)?.();
  await expect.poll(() => news.get('n1')).toBe('3 10');
});

test('writes a format once the current process of every member has announced it', () => {
  handshake = handshakeOf({ newestStorageFormat: 2 });
  news.set('n2', '2 19');
  agreement.consider();
  expect([identity.format, agreement.writable]).toEqual([2, 1]);
  news.set('n2', '2 20');
  agreement.consider();
  expect([identity.format, agreement.writable]).toEqual([2, 2]);
  handshake = undefined;
  agreement.consider();
  expect([identity.format, agreement.writable]).toEqual([2, 2]);
});

test('announces a format that came with a cluster map, so that older formats may be written', async () => {
  handshake = handshakeOf({ newestStorageFormat: 7 });
  news.set('n2', '7 20');
  identity.format = 7;
  agreement.consider();
  expect([news.get('n1'), agreement.writable]).toEqual(['1 10', 7]);
  stored(7);
  await expect.poll(() => news.get('n1')).toBe('7 10 7');
});

test('waits for a new member but not for a former one', () => {
  handshake = handshakeOf({ newestStorageFormat: 2 });
  news.set('n2', '2 20');
  others = ['n2', 'n3'];
  agreement.consider();
  expect([identity.format, agreement.writable]).toEqual([1, 1]);
  others = ['n2'];
  agreement.consider();
  expect([identity.format, agreement.writable]).toEqual([2, 2]);
});

test('a new store may write any format that another member writes, even while a third member is down', async () => {
  others = ['n2', 'n3'];
  handshake = handshakeOf({ storageFormat: 3, newestStorageFormat: 3 });
  news.set('n2', '3 20 3');
  agreement.consider();
  expect(agreement.writable).toBe(1);
  agreement.checkHandshake(handshake);
  agreement.consider();
  expect(agreement.writable).toBe(3);
  storing.get(3)?.();
  await expect.poll(() => news.get('n1')).toBe('3 10 3');
});

test('a native cluster waits for the members that are up, but not for one that is down', () => {
  identity.founding = 'native';
  others = ['n2', 'n3'];
  handshake = handshakeOf({ newestStorageFormat: 3 });
  agreement.consider();
  expect([identity.format, agreement.writable]).toEqual([3, 1]);
  news.set('n2', '3 20');
  agreement.consider();
  expect([identity.format, agreement.writable]).toEqual([3, 3]);
});
