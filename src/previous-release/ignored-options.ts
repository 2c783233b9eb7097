/** Release 0.8.0 would apply a forwarded write and ignore the options that ask for the key's value. */

import { notUpgraded } from '../core/failure.ts';

interface Options {
  readonly returnPrevious?: boolean | undefined;
  readonly returnValue?: boolean | undefined;
}

/** Call this just before a request is sent to another node. Throws OperationError. */
export function requireKnownOptions(
  request: object,
  version: { readonly hasOlderPeer: boolean } | undefined,
): void {
  const { returnPrevious, returnValue }: Options = request;
  if ((returnPrevious === true || returnValue === true) && version?.hasOlderPeer === true)
    throw notUpgraded(returnValue === true ? 'return_value' : 'return_previous');
}
