/** Plants a bug by patching source files as Node loads them. */

import { registerHooks } from 'node:module';
import { fileURLToPath } from 'node:url';
import { type BrokenVersion, filesOf, patchedSource } from './broken-version.ts';

const root = new URL('../../../', import.meta.url);

export interface AppliedVersion {
  readonly version: BrokenVersion;
  /** Returns the patched files that haven't been loaded. There should be none once the simulation is imported. */
  readonly notLoaded: () => readonly string[];
}

/** Patches the files that are loaded after this call. Loading throws if a patch doesn't apply. */
export function applyVersion(version: BrokenVersion): AppliedVersion {
  const waiting = new Map(filesOf(version).map((file) => [new URL(file, root).href, file]));
  const patched = new Set<string>();
  registerHooks({
    load(url, context, nextLoad) {
      const file = waiting.get(url);
      if (file === undefined) return nextLoad(url, context);
      const loaded = nextLoad(url, context);
      const source = sourceText(loaded.source, url);
      patched.add(file);
      return { ...loaded, source: patchedSource(version, file, source), shortCircuit: true };
    },
  });
  return { version, notLoaded: () => filesOf(version).filter((file) => !patched.has(file)) };
}

function sourceText(
  source: string | ArrayBuffer | NodeJS.TypedArray | undefined | null,
  url: string,
): string {
  if (typeof source === 'string') return source;
  if (source === undefined || source === null)
    throw new Error(`Node returned no source for ${fileURLToPath(url)}`);
  return new TextDecoder().decode(source);
}
