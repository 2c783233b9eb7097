/** Bugs in following members to new addresses. */

import type { BrokenVersion } from './broken-version.ts';

export const brokenAddresses: readonly BrokenVersion[] = [
  {
    name: 'addresses-from-map-only',
    bug: 'nodes dial only the addresses in the cluster map, so a new address needs a quorum first',
    repeats: 'Kindred 0.2.0',
    profile: 'addresses',
    patches: [
      {
        file: 'src/membership/peer-locator.ts',
        was: '; layout.relocate(node, address);',
        becomes: ';',
      },
    ],
  },
  {
    name: 'address-not-recorded',
    bug: 'the cluster map keeps the old address of a member that has moved',
    repeats: 'Kindred 0.2.0',
    profile: 'addresses',
    patches: [
      {
        file: 'src/reconfiguration/cluster-map/address-recorder.ts',
        was: 'if (moved === map) return;',
        becomes: 'return;',
      },
    ],
  },
];
