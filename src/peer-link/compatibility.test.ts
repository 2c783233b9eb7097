import { expect, test } from 'vitest';
import { Hello } from '../gen/kindred/peer/v1/peer.ts';
import { commonProtocol, incompatibility } from './compatibility.ts';

/** The handshake of release 0.8.0 in a cluster that has never changed its format. */
const previous = Hello.fromPartial({
  nodeId: 'n1',
  softwareVersion: '0.8.0',
  protocolVersion: 3,
  newestStorageFormat: 14,
});

function release(fields: Partial<Hello>): Hello {
  return Hello.fromPartial({ nodeId: 'n2', softwareVersion: '0.9.0', ...fields });
}

test('two nodes use the newest version that both support', () => {
  expect(commonProtocol(previous, release({ protocolVersion: 3, newestProtocolVersion: 5 }))).toBe(3);
  const one = release({ protocolVersion: 3, newestProtocolVersion: 5 });
  expect(commonProtocol(one, release({ protocolVersion: 4, newestProtocolVersion: 7 }))).toBe(5);
  expect(commonProtocol(one, release({ protocolVersion: 6, newestProtocolVersion: 7 }))).toBeUndefined();
});

test('nodes with no common version reject each other and list their versions', () => {
  const later = release({ protocolVersion: 4, newestProtocolVersion: 5 });
  expect(incompatibility(previous, later)).toBe(
    'peer protocol versions differ: 3 on "n1" (0.8.0), 4 to 5 on "n2" (0.9.0)',
  );
});

test('rejects a node that cannot read the format of its peer, in either direction', () => {
  const later = release({ protocolVersion: 3, storageFormat: 16, newestStorageFormat: 16 });
  const reason =
    '"n1" (0.8.0) reads storage formats up to 14, but the cluster has started writing format 16: ' +
    'start "n1" with the release of "n2" (0.9.0), or a newer one';
  expect(incompatibility(previous, later)).toBe(reason);
  expect(incompatibility(later, previous)).toBe(reason);
  expect(incompatibility(previous, { ...later, storageFormat: 14 })).toBeUndefined();
});

test('rejects release 0.7.0, although it has the formats and the protocol of 0.8.0', () => {
  const older = { ...previous, softwareVersion: '0.7.0' };
  const own = release({ protocolVersion: 3, storageFormat: 14, newestStorageFormat: 16 });
  expect([incompatibility(older, own), incompatibility(own, older)]).toEqual(
    Array(2).fill(expect.stringMatching(/^n1 runs release 0\.7\.0.*Upgrade every member to 0\.8\.0/)),
  );
});
