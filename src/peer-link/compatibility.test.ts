import { expect, test } from 'vitest';
import { Hello } from '../gen/kindred/peer/v1/peer.ts';
import { commonProtocol, compatibilityOf, incompatibility } from './compatibility.ts';

/** A release without version ranges (commit f6aae6c). */
const first = Hello.fromPartial({ nodeId: 'n1', softwareVersion: '0.1.0', protocolVersion: 3 });

function release(fields: Partial<Hello>): Hello {
  return Hello.fromPartial({ nodeId: 'n2', softwareVersion: '0.9.0', ...fields });
}

test('two nodes use the newest version that both support', () => {
  expect(commonProtocol(first, release({ protocolVersion: 3, newestProtocolVersion: 5 }))).toBe(3);
  const one = release({ protocolVersion: 3, newestProtocolVersion: 5 });
  expect(commonProtocol(one, release({ protocolVersion: 4, newestProtocolVersion: 7 }))).toBe(5);
  expect(commonProtocol(one, release({ protocolVersion: 6, newestProtocolVersion: 7 }))).toBeUndefined();
});

test('the handshake of this release looks the same to the first release as its own', () => {
  const { protocolVersion, newestProtocolVersion, storageFormat, newestStorageFormat } = first;
  const own = { protocolVersion, newestProtocolVersion, storageFormat, newestStorageFormat };
  expect(compatibilityOf({ holds: 1, reads: 1 })).toEqual(own);
  expect(compatibilityOf({ holds: 2, reads: 3 })).toEqual({
    ...own,
    storageFormat: 2,
    newestStorageFormat: 3,
  });
});

test('nodes with no common version reject each other and list their versions', () => {
  const later = release({ protocolVersion: 4, newestProtocolVersion: 5 });
  expect(incompatibility(first, later)).toBe(
    'peer protocol versions differ: 3 on "n1" (0.1.0), 4 to 5 on "n2" (0.9.0)',
  );
});

test('rejects a node that cannot read the format of its peer, in either direction', () => {
  const later = release({ protocolVersion: 3, storageFormat: 2, newestStorageFormat: 3 });
  const reason =
    '"n1" (0.1.0) reads storage formats up to 1, but the cluster has started writing format 2: ' +
    'start "n1" with the release of "n2" (0.9.0), or a newer one';
  expect(incompatibility(first, later)).toBe(reason);
  expect(incompatibility(later, first)).toBe(reason);
  expect(incompatibility(first, { ...later, storageFormat: 1 })).toBeUndefined();
});
