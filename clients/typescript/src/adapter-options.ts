/** Validates the options that the Keyv adapter and the session store have in common. */

import { Client } from './client.ts';
import { InvalidArgument } from './error.ts';

interface AdapterOptions {
  readonly client: Client;
  readonly bucket?: string | undefined;
  readonly prefix?: string | undefined;
}

/** Throws KindredError if an option is invalid or unknown. `otherNames` are the options that the adapter validates itself. */
export function checkAdapterOptions(options: AdapterOptions, otherNames: readonly string[] = []): void {
  if (!(options?.client instanceof Client)) {
    reject('client', 'must be a Client, as in { client: Client.fromEnv() }');
  }
  const names = ['client', 'bucket', 'prefix', ...otherNames];
  for (const name of Object.keys(options)) {
    if (!names.includes(name)) reject(name, `unknown option; the options are ${names.join(', ')}`);
  }
  // An empty prefix would make `clear` delete the application's other keys.
  for (const name of ['bucket', 'prefix'] as const) {
    const value = options[name];
    if (value !== undefined && (typeof value !== 'string' || value === '')) {
      reject(name, 'must be a non-empty string');
    }
  }
}

function reject(name: string, problem: string): never {
  throw new InvalidArgument(name, problem).toError(false);
}
