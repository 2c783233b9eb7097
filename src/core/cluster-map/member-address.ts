/** A member's network address. It is not part of the member's identity, and placement does not depend on it. */

import type { Arrangement, ClusterMap, MapMember } from './cluster-map.ts';

export type MemberAddress = Pick<MapMember, 'host' | 'clientPort' | 'peerPort' | 'httpPort'>;

export function addressOf({ host, clientPort, peerPort, httpPort }: MemberAddress): MemberAddress {
  return { host, clientPort, peerPort, httpPort };
}

/** Encodes an address for handshakes, gossip and the data directory. This format must not change. */
export function encodeAddress({ host, clientPort, peerPort, httpPort }: MemberAddress): string {
  return `${host} ${clientPort} ${peerPort} ${httpPort}`;
}

/** Returns `undefined` if the text is missing or is not an address. */
export function decodeAddress(text: string | undefined): MemberAddress | undefined {
  const [, host, ...digits] = /^(\S{1,255}) (\d{1,5}) (\d{1,5}) (\d{1,5})$/.exec(text ?? '') ?? [];
  const ports = digits.map(Number) as [number, number, number];
  if (host === undefined || ports.some((port) => port > 65_535)) return undefined;
  const [clientPort, peerPort, httpPort] = ports;
  return { host, clientPort, peerPort, httpPort };
}

export function isSameAddress(one: MemberAddress, other: MemberAddress): boolean {
  return (
    one.host === other.host &&
    one.peerPort === other.peerPort &&
    one.clientPort === other.clientPort &&
    one.httpPort === other.httpPort
  );
}

/** Returns a member's new address, or `undefined` to leave the address unchanged. */
export type AddressLookup = (member: MapMember) => MemberAddress | undefined;

/** Returns the same array if no address differs. */
export function membersAt(members: readonly MapMember[], lookup: AddressLookup): readonly MapMember[] {
  const moved = members.map((member) => {
    const address = lookup(member);
    return address === undefined || isSameAddress(address, member)
      ? member
      : { ...member, ...addressOf(address) };
  });
  return moved.every((member, index) => member === members[index]) ? members : moved;
}

/** Replaces addresses in both arrangements without changing the map version. Returns the same object if no address differs. */
export function mapAt(map: ClusterMap, lookup: AddressLookup): ClusterMap {
  const arrangementAt = (arrangement: Arrangement): Arrangement => {
    const members = membersAt(arrangement.members, lookup);
    return members === arrangement.members ? arrangement : { ...arrangement, members };
  };
  const present = arrangementAt(map.present);
  const change = map.change && { ...map.change, other: arrangementAt(map.change.other) };
  return present === map.present && change?.other === map.change?.other ? map : { ...map, present, change };
}
