/** The credentials of simulated clients. Nodes ignore them unless a plan enforces access control. */

/** These identities have the role `admin` too. */
export const authors = ['ann', 'bob', 'carl'] as const;

export type SimulatedIdentity = 'admin' | 'reader' | (typeof authors)[number];

export const tokenIds: Readonly<Record<SimulatedIdentity, string>> = {
  admin: '00000000000a',
  reader: '00000000000b',
  ann: '00000000000c',
  bob: '00000000000d',
  carl: '00000000000e',
};

export function tokenOf(identity: SimulatedIdentity): string {
  return `kindred_${tokenIds[identity]}_${identity.padEnd(43, '0')}`;
}
