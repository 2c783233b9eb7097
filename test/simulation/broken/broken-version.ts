/**
 * Planted bugs test whether the simulator detects real failures. Each one is a small patch to the production source, applied as the
 * module loads (register.ts). The product has no flag for it, and the files in src/ never change.
 */

import type { PlanProfile } from '../plan/seed-plan.ts';

/** One text replacement in one file. */
export interface Patch {
  /** Relative to the repository root. */
  readonly file: string;
  /** Must occur exactly once in the file. Line breaks, comments and trailing commas may differ. */
  readonly was: string;
  readonly becomes: string;
}

export interface BrokenVersion {
  /** A hyphenated name for the bug. */
  readonly name: string;
  /** A description of the incorrect behavior. */
  readonly bug: string;
  /** The precedent: a class of published bugs, or an issue in another database. */
  readonly repeats: string;
  readonly patches: readonly Patch[];
  /** The profile in which to search for the bug. Default: each seed's own profile. */
  readonly profile?: PlanProfile;
  /** A test file that must fail with the bug. Set this for a bug that random seeds rarely expose. */
  readonly caughtBy?: string;
}

/** Applies the bug's patches for one file. Throws unless each patch matches exactly once. */
export function patchedSource(version: BrokenVersion, file: string, source: string): string {
  let patched = source;
  for (const patch of version.patches) {
    if (patch.file !== file) continue;
    const parts = patched.split(patternOf(patch.was));
    if (parts.length !== 2) {
      throw new Error(
        `planted bug ${version.name} no longer applies: update it. Its text occurs ${parts.length - 1} times in ` +
          `${file}, but must occur once:\n${patch.was}`,
      );
    }
    patched = parts.join(patch.becomes);
  }
  return patched;
}

const gap = String.raw`(?:\s|//.*\n|/\*[\s\S]*?\*/)*`;

/** Matches the code however it is formatted, so that a new comment or line break doesn't invalidate a patch. */
function patternOf(code: string): RegExp {
  const bare = code.replace(/(?<=^|\s)\/\/.*|\/\*[\s\S]*?\*\//g, '').replace(/,(?=\s*[)\]}])/g, '');
  const tokens = (bare.match(/\w+|\S/g) ?? []).map((token, index) => {
    const escaped = token.replace(/\W/, '\\$&');
    return index > 0 && ')]}'.includes(token) ? `(?:,${gap})?${escaped}` : escaped;
  });
  return new RegExp(tokens.join(gap));
}

/** Returns the distinct files that the bug patches. */
export function filesOf(version: BrokenVersion): readonly string[] {
  return [...new Set(version.patches.map(({ file }) => file))];
}
