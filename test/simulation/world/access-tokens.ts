/** The credentials of simulated clients. Nodes ignore them unless a plan enforces access control. */

export type SimulatedIdentity = 'admin' | 'reader';

export const tokenIds: Readonly<Record<SimulatedIdentity, string>> = {
  admin: '00000000000a',
  reader: '00000000000b',
};

export function tokenOf(identity: SimulatedIdentity): string {
  return `kindred_${tokenIds[identity]}_${identity.padEnd(43, '0')}`;
}
